// Transactions and snapshot sessions with the Node.js driver and mongoose. `failCommand` needs a chaos build.
"use strict";

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { MongoClient } = require("mongodb");
const mongoose = require("mongoose");

const uri = String(process.env.MONGODB_URI);
const client = new MongoClient(uri);
const db = client.db("node_transactions");
before(async () => {
  await db.dropDatabase();
  await mongoose.connect(uri, { dbName: db.databaseName });
});
after(() => Promise.all([client.close(), mongoose.disconnect()]));

/** @param {import("mongodb").WithTransactionCallback} body */
const transaction = (body) => client.withSession((session) => session.withTransaction(body));

test("concurrent commands of one transaction are served in turn", async () => {
  const items = db.collection("items");
  const numbers = Array.from({ length: 20 }, (_, n) => n);
  let attempts = 0;
  await transaction(async (session) => {
    attempts++;
    // Only the first command starts the transaction, so no other may overtake it.
    await items.insertOne({ _id: "count", n: 0 }, { session });
    await Promise.all(
      numbers.flatMap((_id) => [
        items.insertOne({ _id }, { session }),
        items.updateOne({ _id: "count" }, { $inc: { n: 1 } }, { session }),
        items.find({}, { session, batchSize: 5 }).toArray(),
      ]),
    );
    assert.equal(await items.countDocuments(), 0);
  });
  assert.equal(attempts, 1);
  assert.deepEqual(await items.find().sort("_id").toArray(), [
    ...numbers.map((_id) => ({ _id })),
    { _id: "count", n: numbers.length },
  ]);
});

test("a snapshot session keeps its moment in all collections", async () => {
  const [left, right] = [db.collection("left"), db.collection("right")];
  await Promise.all([left.insertOne({ n: 1 }), right.insertOne({ n: 1 })]);
  await client.withSession({ snapshot: true }, async (session) => {
    assert.equal((await left.findOne({}, { session }))?.n, 1);
    await right.updateOne({}, { $inc: { n: 1 } });
    assert.equal((await right.findOne({}, { session }))?.n, 1);
    assert.deepEqual(await right.distinct("n", {}, { session }), [1]);
  });
});

test("a commit that loses its connection is retried", async () => {
  const payments = db.collection("payments");
  const data = { failCommands: ["commitTransaction"], closeConnection: true };
  const on = await db.admin().command({ configureFailPoint: "failCommand", mode: { times: 2 }, data });
  let attempts = 0;
  await transaction((session) => payments.insertOne({ attempt: ++attempts }, { session }));
  const off = await db.admin().command({ configureFailPoint: "failCommand", mode: "off" });
  assert.equal(off.count - on.count, 2);
  assert.deepEqual(await payments.find().project({ _id: 0 }).toArray(), [{ attempt: 1 }]);
});

test("mongoose populates within a transaction, and undoes it after an error", async () => {
  const { Schema, model, connection } = mongoose;
  const Author = model("Author", new Schema({ name: { type: String, unique: true } }));
  const Book = model("Book", new Schema({ author: { type: Schema.Types.ObjectId, ref: "Author" } }));
  await Promise.all([Author.init(), Book.init()]);
  const publish = () =>
    connection.transaction(async (session) => {
      const author = new Author({ name: "Austen" });
      const book = await new Book({ author: author._id }).save({ session });
      await author.save({ session });
      const found = await Book.findById(book._id).session(session).populate("author").orFail();
      assert.equal(found.author.name, "Austen");
    });
  await publish();
  await assert.rejects(publish(), { code: 11000 });
  assert.deepEqual([await Author.countDocuments(), await Book.countDocuments()], [1, 1]);
});
