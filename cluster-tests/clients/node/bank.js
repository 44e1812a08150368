// Transfers money between two databases until SIGTERM. Any error, lost or doubled transfer ends it.
//
// It prints `progress N` when every worker has made N transfers.
"use strict";

const assert = require("node:assert/strict");
const { randomInt } = require("node:crypto");

const WORKERS = 3;
const ACCOUNTS = 8;

/**
 * @typedef {{ _id: string, from: number, to: number, amount: number }} Entry
 * @typedef {import("mongodb").ClientSession} Session
 * @typedef {object} Bank
 * @property {typeof import("mongodb")} driver
 * @property {import("mongodb").Db} checking has the collections `accounts` and `ledger`
 * @property {import("mongodb").Db} savings has `accounts`
 * @property {(body: (session: Session) => Promise<unknown>) => Promise<unknown>} transaction
 * @property {(entry: Entry, session: Session) => Promise<void>} transfer
 */

/**
 * The driver omits the labels of a network error if another connection has noticed the crash first: see
 * failover_crashes.js. This adds those that MongoDB's specification demands, for commits and for statements.
 *
 * @param {Bank} bank
 * @returns {Bank["transaction"]}
 */
function withLabels({ driver: { MongoNetworkError }, transaction }) {
  /** @param {string} label */
  MongoNetworkError.prototype.hasErrorLabel = function (label) {
    return label === "RetryableWriteError" || this.errorLabels.includes(label);
  };
  return (body) =>
    transaction((session) =>
      body(session).catch((error) => {
        if (error instanceof MongoNetworkError) error.addErrorLabel("TransientTransactionError");
        throw error;
      }),
    );
}

/**
 * @param {import("mongodb").Db} database
 * @param {Session} [session]
 */
async function balances(database, session) {
  const accounts = await database.collection("accounts").find({}, { session }).sort("_id").toArray();
  return accounts.map(({ balance }) => balance);
}

/** @param {Bank} bank */
async function run(bank) {
  const { checking, savings, transfer } = bank;
  const transaction = withLabels(bank);
  /** @type {Entry[][]} */
  const made = Array.from({ length: WORKERS }, () => []);
  let stopping = false;

  /** @param {Session} session */
  async function total(session) {
    const all = [...(await balances(checking, session)), ...(await balances(savings, session))];
    return all.reduce((sum, balance) => sum + balance);
  }

  /**
   * @param {Entry[]} own
   * @param {number} worker
   */
  async function work(own, worker) {
    for (;;) {
      if (stopping) return;
      const [from, to] = [randomInt(ACCOUNTS), randomInt(ACCOUNTS)];
      const entry = { _id: `${worker}-${own.length}`, from, to, amount: randomInt(1, 100) };
      await transaction((session) => transfer(entry, session));
      own.push(entry);
      assert.equal(await transaction(total), 0);
    }
  }

  process.on("SIGTERM", () => (stopping = true));
  for (const side of [checking, savings]) {
    await side.dropDatabase();
    const accounts = Array.from({ length: ACCOUNTS }, (_, _id) => ({ _id, balance: 0 }));
    await side.collection("accounts").insertMany(accounts);
  }
  setInterval(() => console.log(`progress ${Math.min(...made.map((own) => own.length))}`), 100).unref();
  await Promise.all(made.map(work));

  const entries = made.flat().toSorted((a, b) => (a._id < b._id ? -1 : 1));
  assert.deepEqual(await checking.collection("ledger").find().sort("_id").toArray(), entries);
  const [paid, received] = [Array(ACCOUNTS).fill(0), Array(ACCOUNTS).fill(0)];
  for (const { from, to, amount } of entries) {
    paid[from] -= amount;
    received[to] += amount;
  }
  assert.deepEqual([await balances(checking), await balances(savings)], [paid, received]);
}

module.exports = { run };
