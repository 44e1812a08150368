// Payload through its local API. It wraps every write, with its hooks and versions, in a transaction.
import assert from "node:assert/strict";
import { mongooseAdapter } from "@payloadcms/db-mongodb";
import { MongoClient } from "mongodb";
import { buildConfig, getPayload } from "payload";
import { uri, watchTransactions } from "./support.mjs";

const DATABASE = "application_payload";

const observer = new MongoClient(uri);
assert.ok(observer.options.replicaSet, "Payload uses transactions only with replicaSet= in the URI");
const stored = observer.db(DATABASE);
await stored.dropDatabase();

async function audit({ doc, req, context }) {
  await req.payload.create({ collection: "audits", data: { title: doc.title }, req });
  if (context.refuse) {
    const where = { title: { equals: doc.title } };
    assert.equal((await req.payload.find({ collection: "audits", where, req })).docs.length, 1);
    assert.equal(await stored.collection("audits").countDocuments({ title: doc.title }), 0);
    throw new Error("refused by the hook");
  }
}

const config = buildConfig({
  secret: "only for this test",
  telemetry: false,
  typescript: { autoGenerate: false },
  admin: { user: "users", importMap: { autoGenerate: false } },
  logger: { options: { level: "error" } },
  db: mongooseAdapter({
    url: uri,
    connectOptions: { dbName: DATABASE, monitorCommands: true },
    // Otherwise indexes are built in the background, and the first transactions conflict with that.
    ensureIndexes: true,
  }),
  collections: [
    { slug: "users", auth: true, fields: [{ name: "name", type: "text" }] },
    { slug: "audits", fields: [{ name: "title", type: "text" }] },
    {
      slug: "tags",
      fields: [
        { name: "name", type: "text", unique: true },
        { name: "posts", type: "join", collection: "posts", on: "tags" },
      ],
    },
    {
      slug: "posts",
      versions: { drafts: true },
      hooks: { afterChange: [audit] },
      fields: [
        { name: "title", type: "text", required: true },
        { name: "views", type: "number", index: true },
        { name: "place", type: "point" },
        { name: "author", type: "relationship", relationTo: "users" },
        { name: "tags", type: "relationship", relationTo: "tags", hasMany: true },
      ],
    },
  ],
});
const payload = await getPayload({ config });
const endsWith = watchTransactions(payload.db.connection.getClient());
const commits = (step) => endsWith("commitTransaction", step);
const aborts = (step, error) => endsWith("abortTransaction", () => assert.rejects(step, error));
const create = (collection, data) => commits(() => payload.create({ collection, data }));
const posts = { collection: "posts" };
const titles = async (query) => (await payload.find({ ...posts, ...query })).docs.map(({ title }) => title);

// Users and logins.
const login = { email: "ada@example.com", password: "correct horse" };
const ada = await create("users", { ...login, name: "Ada" });
const { token } = await commits(() => payload.login({ collection: "users", data: login }));
const { user } = await payload.auth({ headers: new Headers({ authorization: `JWT ${token}` }) });
assert.equal(user.id, ada.id);
await assert.rejects(payload.login({ collection: "users", data: { ...login, password: "wrong" } }), {
  status: 401,
});

// Relationships, in both directions.
const news = await create("tags", { name: "news" });
await assert.rejects(payload.create({ collection: "tags", data: { name: "news" } }), { status: 400 });
const published = { _status: "published", author: ada.id };
const { id } = await create("posts", { ...published, title: "first", views: 1, place: [13, 52], tags: [news.id] });
await create("posts", { ...published, title: "second", views: 2, place: [14, 52] });
const first = await payload.findByID({ ...posts, id, depth: 1 });
assert.deepEqual([first.author.name, first.tags[0].name], ["Ada", "news"]);
assert.deepEqual(await titles({ where: { "author.name": { equals: "Ada" } }, sort: "-views" }), [
  "second",
  "first",
]);
assert.deepEqual(await titles({ where: { title: { like: "SEC" } } }), ["second"]);
assert.deepEqual(await titles({ sort: "views", limit: 1, page: 2 }), ["second"]);
assert.deepEqual((await payload.findByID({ collection: "tags", id: news.id, depth: 0 })).posts.docs, [id]);

// Places.
const ring = [[12, 51], [13.5, 51], [13.5, 53], [12, 53], [12, 51]];
const west = { type: "Polygon", coordinates: [ring] };
assert.deepEqual(await titles({ where: { place: { near: "12.9,52,900000" } } }), ["first", "second"]);
assert.deepEqual(await titles({ where: { place: { near: "14.1,52,20000" } } }), ["second"]);
assert.deepEqual(await titles({ where: { place: { within: west } } }), ["first"]);
assert.deepEqual(await titles({ where: { place: { intersects: west } } }), ["first"]);

// Updates, drafts and versions.
const all = await commits(() => payload.update({ ...posts, where: {}, data: { views: 7 } }));
assert.deepEqual([all.errors, all.docs.map(({ views }) => views)], [[], [7, 7]]);
await commits(() => payload.update({ ...posts, id, data: { title: "draft" }, draft: true }));
assert.deepEqual(await titles({ sort: "title" }), ["first", "second"]);
assert.deepEqual(await titles({ sort: "title", draft: true }), ["draft", "second"]);
await commits(() => payload.update({ ...posts, id, data: { _status: "published" } }));
assert.deepEqual(await titles({ sort: "title" }), ["draft", "second"]);
const versions = await payload.findVersions({ ...posts, where: { parent: { equals: id } } });
assert.equal(versions.totalDocs, 4);
await commits(() => payload.restoreVersion({ ...posts, id: versions.docs.at(-1).id }));
assert.deepEqual(await titles({ sort: "title" }), ["first", "second"]);

// A hook that throws undoes the document, its version and the hook's own write.
const documentsOf = (name) => stored.collection(name).find().sort("_id").toArray();
const contents = () => Promise.all(["posts", "_posts_versions", "audits"].map(documentsOf));
const before = await contents();
assert.ok(before.every((documents) => documents.length > 0));
const refused = { ...posts, data: { ...published, title: "refused" }, context: { refuse: true } };
await aborts(() => payload.create(refused), /refused by the hook/);
await aborts(() => payload.update({ ...refused, id }), /refused by the hook/);
assert.deepEqual(await contents(), before, "the transactions were not rolled back");

// Deletes take the versions along.
await commits(() => payload.delete({ ...posts, id }));
assert.deepEqual(await titles({}), ["second"]);
assert.equal((await payload.findVersions({ ...posts, where: { parent: { equals: id } } })).totalDocs, 0);
await commits(() => payload.delete({ collection: "users", id: ada.id }));
assert.equal((await payload.count({ collection: "users" })).totalDocs, 0);

await payload.destroy();
await observer.close();
