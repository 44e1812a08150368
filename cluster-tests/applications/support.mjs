// What the scripts for Node.js share.
import assert from "node:assert/strict";

export const uri = process.argv[2];
assert.ok(uri, "usage: node SCRIPT URI");

/**
 * Returns a function that runs a step, and checks that `client` ended a transaction with `ending`.
 * Applications silently work without transactions if they think that the server has none.
 */
export function watchTransactions(client) {
  let succeeded = [];
  client.on("commandSucceeded", ({ commandName }) => succeeded.push(commandName));
  return async (ending, step) => {
    succeeded = [];
    const result = await step();
    assert.ok(succeeded.includes(ending), `no ${ending} among the successful commands: ${succeeded}`);
    return result;
  };
}
