// bank.js with mongoose, which reads the accounts and saves their new balances: only conflicts keep that right.
"use strict";

const mongoose = require("mongoose");
const { run } = require("./bank.js");

const { Schema } = mongoose;
const options = { autoCreate: false, versionKey: false };
const accountSchema = new Schema({ _id: Number, balance: Number }, options);
const entrySchema = new Schema({ _id: String, from: Number, to: Number, amount: Number }, options);

async function main() {
  const { connection } = await mongoose.connect(String(process.env.MONGODB_URI));
  const checking = connection.useDb("checking_mongoose");
  const savings = connection.useDb("savings_mongoose");
  const Checking = checking.model("Account", accountSchema);
  const Savings = savings.model("Account", accountSchema);
  const Entry = checking.model("Entry", entrySchema, "ledger");
  await run({
    driver: mongoose.mongo,
    checking: checking.db,
    savings: savings.db,
    transaction: (body) => connection.transaction(body),
    async transfer(entry, session) {
      const from = await Checking.findById(entry.from).session(session).orFail();
      const to = await Savings.findById(entry.to).session(session).orFail();
      await from.set({ balance: from.balance - entry.amount }).save();
      await to.set({ balance: to.balance + entry.amount }).save();
      // If a committed transfer is run again, this meets a duplicate key.
      await new Entry(entry).save({ session });
    },
  });
  await mongoose.disconnect();
}

main();
