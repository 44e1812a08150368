// Two Socket.IO servers, which the MongoDB adapter joins by a collection and its change stream.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { createAdapter } from "@socket.io/mongo-adapter";
import { MongoClient } from "mongodb";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { uri } from "./support.mjs";

// The adapter hides errors, so a lost message shows only as a wait without end.
setTimeout(() => assert.fail("waited two minutes for messages between the servers"), 120_000).unref();

const client = new MongoClient(uri);
const database = client.db("application_socket_io");
await database.dropDatabase();

async function until(condition) {
  while (!(await condition())) await pause(20);
}

const ids = async (target) => (await target.fetchSockets()).map(({ id }) => id).toSorted();

/** A server with one client, which is in the room `name`. */
async function start(name, collection, options) {
  const http = createServer();
  const adapter = createAdapter(collection, { heartbeatInterval: 200, ...options });
  const server = new Server(http, { adapter });
  server.on("connection", (socket) => socket.join(name));
  server.on("name", (answer) => answer(name));
  await once(http.listen(0, "127.0.0.1"), "listening");
  const socket = connect(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
  const news = [];
  socket.on("news", (item) => news.push(item));
  socket.on("name", (answer) => answer(name));
  await once(socket, "connect");
  return { server, socket, news };
}

async function exchange(collection, options) {
  const sides = await Promise.all(["left", "right"].map((name) => start(name, collection, options)));
  const [left, right] = sides;
  for (const { server } of sides) await until(async () => (await server.sockets.adapter.serverCount()) === 2);

  const items = [...Array(50).keys(), Buffer.from("binary")];
  for (const [position, item] of items.entries()) {
    left.server.emit("news", item);
    // The adapter doesn't wait for its inserts, so they could overtake each other.
    await until(() => sides.every(({ news }) => news.length > position));
  }
  assert.deepEqual([left.news.splice(0), right.news.splice(0)], [items, items]);

  left.server.to("right").emit("news", "for the right");
  right.server.except("right").emit("news", "for the left");
  await until(() => left.news.length && right.news.length);
  assert.deepEqual([left.news, right.news], [["for the left"], ["for the right"]]);

  assert.deepEqual(await ids(left.server), [left.socket.id, right.socket.id].toSorted());
  left.server.in("right").socketsJoin("invited");
  await until(() => right.server.sockets.adapter.rooms.has("invited"));
  assert.deepEqual(await ids(left.server.in("invited")), [right.socket.id]);

  assert.deepEqual(await left.server.serverSideEmitWithAck("name"), ["right"]);
  assert.deepEqual((await left.server.timeout(60_000).emitWithAck("name")).toSorted(), ["left", "right"]);

  left.server.disconnectSockets(true);
  await until(() => sides.every(({ socket }) => socket.disconnected));
  await Promise.all(sides.map(({ server }) => server.close()));
}

// The adapter's manual offers both ways to get rid of old messages.
const capped = await database.createCollection("capped", { capped: true, size: 4096 });
await exchange(capped, {});
assert.ok((await capped.countDocuments()) < 50, "the capped collection has kept every message");

const expiring = database.collection("expiring");
await expiring.createIndex({ createdAt: 1 }, { expireAfterSeconds: 3600, background: true });
await exchange(expiring, { addCreatedAtField: true });
assert.ok((await expiring.countDocuments({ createdAt: { $type: "date" } })) > 50);

await client.close();
// The adapter's timers for acknowledgements run on.
process.exit(0);
