// Change streams and tailable cursors with the Node.js driver and mongoose.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { after, before, test } = require("node:test");
const { MongoClient } = require("mongodb");
const mongoose = require("mongoose");

const uri = String(process.env.MONGODB_URI);
const client = new MongoClient(uri, { monitorCommands: true });
const db = client.db("node_streams");
const other = client.db("node_streams_other");
before(async () => {
  await Promise.all([db.dropDatabase(), other.dropDatabase()]);
  await mongoose.connect(uri, { dbName: db.databaseName });
});
after(() => Promise.all([client.close(), mongoose.disconnect()]));

/** The driver opens a stream only when it is first read. */
async function watch(context, target, options = {}) {
  const stream = target.watch([], { maxAwaitTimeMS: 50, ...options });
  context.after(() => stream.close());
  assert.equal(await stream.tryNext(), null);
  return stream;
}

async function nextKeys(stream, count) {
  const keys = [];
  while (keys.length < count) keys.push((await stream.next()).documentKey._id);
  return keys;
}

test("a collection, a database and the client are watched", async (context) => {
  const own = db.collection("own");
  const streams = await Promise.all([own, db, client].map((target) => watch(context, target)));
  await other.collection("stranger").insertOne({ _id: 1 });
  await db.collection("sibling").insertOne({ _id: 2 });
  await own.insertOne({ _id: 3 });
  const keys = await Promise.all(streams.map((stream, n) => nextKeys(stream, n + 1)));
  assert.deepEqual(keys, [[3], [2, 3], [1, 2, 3]]);
});

test("a stream on a secondary starts at the time of a write", async (context) => {
  const items = db.collection("secondary");
  await items.insertOne({ _id: 1 });
  const { operationTime } = await db.command({ insert: "secondary", documents: [{ _id: 2 }] });
  const stream = items.watch([], { readPreference: "secondary", startAtOperationTime: operationTime });
  context.after(() => stream.close());
  await items.insertOne({ _id: 3 });
  assert.deepEqual(await nextKeys(stream, 2), [2, 3]);
});

test("the driver resumes a killed cursor", async (context) => {
  const items = db.collection("killed");
  const stream = await watch(context, items, { batchSize: 1 });
  await items.insertMany([{ _id: 1 }, { _id: 2 }, { _id: 3 }]);
  const [[{ command }], first] = await Promise.all([once(client, "commandStarted"), nextKeys(stream, 1)]);
  const { cursorsKilled } = await db.command({ killCursors: "killed", cursors: [command.getMore] });
  assert.equal(cursorsKilled.length, 1);
  assert.deepEqual([...first, ...(await nextKeys(stream, 2))], [1, 2, 3]);
});

test("a stream shows images, and ends with its collection", async (context) => {
  const items = await db.createCollection("dropped", { changeStreamPreAndPostImages: { enabled: true } });
  const stream = await watch(context, items, { fullDocumentBeforeChange: "required" });
  await items.insertOne({ _id: 1, n: 1 });
  await items.deleteOne({ _id: 1 });
  await items.drop();
  const seen = [];
  await assert.rejects(async () => {
    for await (const event of stream) seen.push([event.operationType, event.fullDocumentBeforeChange?.n]);
  }, /ChangeStream is closed/);
  assert.deepEqual(seen, [
    ["insert", undefined],
    ["delete", 1],
    ["drop", undefined],
    ["invalidate", undefined],
  ]);
});

test("mongoose emits changes with their documents", async (context) => {
  const Task = mongoose.model("Task", new mongoose.Schema({ title: String, done: Boolean }));
  const task = await Task.create({ title: "write", done: false });
  const stream = Task.watch([], { fullDocument: "updateLookup" });
  context.after(() => stream.close());
  const changed = once(stream, "change");
  await once(stream, "resumeTokenChanged");
  await task.set({ done: true }).save();
  const [{ fullDocument, updateDescription }] = await changed;
  assert.deepEqual([fullDocument.title, updateDescription.updatedFields], ["write", { done: true }]);
});

test("mongoose tails a capped collection", async (context) => {
  const Line = mongoose.model("Line", new mongoose.Schema({ n: Number }, { capped: { size: 4096, max: 3 } }));
  await Line.init();
  assert.equal(await db.collection("lines").isCapped(), true);
  await Line.insertMany([1, 2, 3, 4].map((n) => ({ n })));
  const cursor = Line.find().tailable(true, { awaitData: true }).cursor();
  context.after(() => cursor.close());
  const seen = [];
  for await (const { n } of cursor) {
    if (seen.push(n) === 5) break;
    if (n >= 4) await Line.create({ n: n + 1 });
  }
  assert.deepEqual(seen, [2, 3, 4, 5, 6]);
});
