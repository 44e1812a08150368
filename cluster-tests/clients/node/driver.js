// An application's everyday work with the Node.js driver.
"use strict";

const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { Readable } = require("node:stream");
const { buffer } = require("node:stream/consumers");
const { pipeline } = require("node:stream/promises");
const { after, test } = require("node:test");
const { Decimal128, GridFSBucket, MongoClient } = require("mongodb");

const MANY = 100_000;
const uri = String(process.env.MONGODB_URI);
const client = new MongoClient(uri);
const db = client.db("node");
after(() => client.close());

/** @param {number} length */
const readings = (length) => Array.from({ length }, (_, n) => ({ n, sensor: n % 100 }));

test("CRUD", async () => {
  const books = db.collection("books");
  const { insertedId: _id } = await books.insertOne({
    title: "Emma",
    copies: [{ lent: true }, { lent: false }],
  });
  await books.updateOne(
    { _id },
    { $set: { "copies.$[copy].due": 14 } },
    { arrayFilters: [{ "copy.lent": true }] },
  );
  assert.deepEqual(await books.findOne(), {
    _id,
    title: "Emma",
    copies: [{ lent: true, due: 14 }, { lent: false }],
  });
  const kim = await books.findOneAndUpdate(
    { title: "Kim" },
    { $inc: { stock: 1 } },
    { upsert: true, returnDocument: "after" },
  );
  assert.equal(kim?.stock, 1);
  assert.equal((await books.deleteOne({ _id })).deletedCount, 1);
  const renamed = await books.rename("novels");
  assert.deepEqual(await renamed.distinct("title"), ["Kim"]);
  assert.equal(await renamed.drop(), true);
});

test("long cursors and aggregation", async () => {
  const collection = db.collection("readings");
  assert.equal((await collection.insertMany(readings(MANY))).insertedCount, MANY);
  let left = MANY;
  for await (const { n } of collection.find().sort({ n: -1 })) assert.equal(n, --left);
  assert.equal(left, 0);

  const page = [{ $sort: { n: 1 } }, { $skip: 1 }, { $limit: 2 }, { $project: { _id: 0, n: 1 } }];
  const facets = collection.aggregate([
    { $match: { sensor: 7 } },
    { $facet: { page, total: [{ $count: "n" }] } },
  ]);
  assert.deepEqual(await facets.toArray(), [{ page: [{ n: 107 }, { n: 207 }], total: [{ n: MANY / 100 }] }]);
});

test("bulk writes", async () => {
  const result = await db
    .collection("bulk")
    .bulkWrite([
      ...readings(10).map((document) => ({ insertOne: { document } })),
      { updateMany: { filter: { n: { $lt: 5 } }, update: { $set: { indoor: true } } } },
      { deleteOne: { filter: { n: 0 } } },
    ]);
  assert.deepEqual([result.insertedCount, result.modifiedCount, result.deletedCount], [10, 5, 1]);
  const moved = await client.bulkWrite([
    { namespace: "node.bulk", name: "deleteMany", filter: { indoor: true } },
    { namespace: "node.journal", name: "insertOne", document: { removed: "indoor" } },
  ]);
  assert.deepEqual([moved.deletedCount, moved.insertedCount], [4, 1]);
});

test("indexes", async () => {
  const sensors = db.collection("sensors");
  await sensors.insertMany(readings(100));
  const name = await sensors.createIndex({ sensor: 1 }, { unique: true });
  await assert.rejects(sensors.insertOne({ sensor: 7 }), { code: 11000, keyValue: { sensor: 7 } });
  const { executionStats } = await sensors.find({ sensor: 7 }).explain("executionStats");
  assert.equal(executionStats.totalDocsExamined, 1);
  await sensors.dropIndex(name);
  assert.equal(await sensors.indexExists(name), false);
});

test("GridFS", async () => {
  const bucket = new GridFSBucket(db);
  const content = randomBytes(3_000_000);
  const upload = bucket.openUploadStream("photo");
  await pipeline(Readable.from(content), upload);
  assert.ok(content.equals(await buffer(bucket.openDownloadStreamByName("photo"))));
  const part = await buffer(bucket.openDownloadStream(upload.id, { start: 500_000, end: 900_000 }));
  assert.ok(part.equals(content.subarray(500_000, 900_000)));
  await bucket.delete(upload.id);
  assert.equal(await db.collection("fs.chunks").countDocuments(), 0);
});

test("causal sessions read their writes from secondaries", async () => {
  const visits = db.collection("visits");
  await client.withSession({ causalConsistency: true }, async (session) => {
    for (let n = 1; n <= 100; n++) {
      await visits.insertOne({ n }, { session });
      assert.equal(await visits.countDocuments({}, { session, readPreference: "secondary" }), n);
    }
  });
});

test("decimals, dates and regular expressions", async () => {
  const bills = db.collection("bills");
  const bill = { number: "INV-7", due: new Date("2024-02-29T12:00:00.123Z"), payer: /^acme/i };
  await bills.insertOne({ ...bill, sum: new Decimal128("0.10") });
  await bills.updateOne(
    { number: /^inv-\d$/i, due: { $gte: bill.due } },
    { $inc: { sum: new Decimal128("0.20") } },
  );
  assert.deepEqual(await bills.findOne({}, { projection: { _id: 0 } }), {
    ...bill,
    sum: new Decimal128("0.30"),
  });
});

test("collations sort as Intl.Collator does", async () => {
  const words = ["Zebra", "Äpfel", "apfel", "chata", "hora", "ñu", "nube", "Öl", "ost"];
  await db.collection("words").insertMany(words.map((word) => ({ word })));
  for (const locale of ["cs", "de", "es", "sv"]) {
    const sorted = db.collection("words").find({}, { collation: { locale }, sort: { word: 1 } });
    assert.deepEqual(
      await sorted.map(({ word }) => word).toArray(),
      words.toSorted(new Intl.Collator(locale).compare),
    );
  }
});

test("the Stable API, with compression", async (context) => {
  const strict = new MongoClient(uri, { serverApi: { version: "1", strict: true }, compressors: ["zlib"] });
  context.after(() => strict.close());
  const stable = strict.db("node").collection("stable");
  await stable.insertMany(readings(200));
  assert.equal((await stable.find().toArray()).length, 200);
  await assert.rejects(strict.db().admin().serverStatus(), { code: 323 });
});
