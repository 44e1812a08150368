// bank.js with the driver's `withTransaction`.
"use strict";

const driver = require("mongodb");
const { run } = require("./bank.js");

const client = new driver.MongoClient(String(process.env.MONGODB_URI));
const checking = client.db("checking_node");
const savings = client.db("savings_node");

async function main() {
  await run({
    driver,
    checking,
    savings,
    transaction: (body) => client.withSession((session) => session.withTransaction(body)),
    async transfer(entry, session) {
      const { from, to, amount } = entry;
      await checking
        .collection("accounts")
        .updateOne({ _id: from }, { $inc: { balance: -amount } }, { session });
      await savings.collection("accounts").updateOne({ _id: to }, { $inc: { balance: amount } }, { session });
      // If a committed transfer is run again, this meets a duplicate key.
      await checking.collection("ledger").insertOne(entry, { session });
    },
  });
  await client.close();
}

main();
