// better-auth with its MongoDB adapter. A sign-up writes a user, an account and a session in a transaction.
import assert from "node:assert/strict";
import { betterAuth } from "better-auth";
import { mongodbAdapter } from "better-auth/adapters/mongodb";
import { APIError } from "better-auth/api";
import { MongoClient } from "mongodb";
import { uri, watchTransactions } from "./support.mjs";

const client = new MongoClient(uri, { monitorCommands: true });
const database = client.db("application_better_auth");
await database.dropDatabase();
const endsWith = watchTransactions(client);

let refusing = false;
async function beforeSession() {
  if (refusing) throw new APIError("FORBIDDEN", { message: "refused by the hook" });
}

const { api } = betterAuth({
  baseURL: "http://127.0.0.1",
  secret: "only for this test, and long enough for better-auth",
  telemetry: { enabled: false },
  database: mongodbAdapter(database, { client, transaction: true }),
  databaseHooks: { session: { create: { before: beforeSession } } },
  emailAndPassword: { enabled: true },
  user: { deleteUser: { enabled: true } },
});

async function expectStored(expected) {
  const found = {};
  for (const name of Object.keys(expected)) found[name] = await database.collection(name).countDocuments();
  assert.deepEqual(found, expected);
}

async function signIn(body) {
  const { headers } = await api.signInEmail({ body, returnHeaders: true });
  const cookies = headers.getSetCookie().map((cookie) => cookie.split(";")[0]);
  return new Headers({ cookie: cookies.join("; ") });
}

// The collections come into being inside this transaction.
const ada = { name: "Ada", email: "ada@example.com", password: "correct horse" };
const { user } = await endsWith("commitTransaction", () => api.signUpEmail({ body: ada }));
await expectStored({ user: 1, account: 1, session: 1 });
await assert.rejects(api.signUpEmail({ body: ada }), /already exists/);

// The session is written last, so its hook undoes the user and the account.
refusing = true;
const ben = { ...ada, name: "Ben", email: "ben@example.com" };
const refused = () => assert.rejects(api.signUpEmail({ body: ben }), /refused by the hook/);
await endsWith("abortTransaction", refused);
await expectStored({ user: 1, account: 1, session: 1 });
refusing = false;

await assert.rejects(signIn({ ...ada, password: "wrong password" }), { statusCode: 401 });
const headers = await signIn(ada);
assert.equal((await api.getSession({ headers })).user.id, user.id);
await api.updateUser({ headers, body: { name: "Ada L." } });
assert.equal((await api.getSession({ headers })).user.name, "Ada L.");
assert.equal((await api.listSessions({ headers })).length, 2);
await api.signOut({ headers });
assert.equal(await api.getSession({ headers }), null);

await api.deleteUser({ headers: await signIn(ada), body: { password: ada.password } });
await expectStored({ user: 0, account: 0, session: 0 });

await client.close();
