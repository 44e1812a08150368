// People sign in to the console with a second factor, and by OpenID Connect.
const assert = require("node:assert/strict");
const { createHmac } = require("node:crypto");
const { writeFileSync } = require("node:fs");
const { browse, fill, choose, see, shown, press, follow, inspect, signIn } = require("./browser");
const { scene } = require("./owner");
const { startProvider } = require("./provider");

const BOB = ["bob@example.com", "a password for outages"];

/** What an authenticator app shows, `ahead` steps from now. */
function code(secret, ahead = 0) {
  const bits = [...secret].map((letter) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".indexOf(letter).toString(2).padStart(5, "0"));
  const key = Buffer.from(bits.join("").match(/.{8}/g).map((byte) => parseInt(byte, 2)));
  const step = Buffer.alloc(8);
  step.writeUInt32BE(Math.floor(Date.now() / 30_000) + ahead, 4);
  const mac = createHmac("sha1", key).update(step).digest();
  return String((mac.readUInt32BE(mac[19] & 15) & 0x7fffffff) % 1e6).padStart(6, "0");
}

async function enter(typed, outcome) {
  await fill("Code", typed);
  await press("Continue");
  await see(outcome);
}

async function anew(page) {
  await page.context().clearCookies();
  await page.goto(`${scene.url}/access`);
}

async function byProvider(page, account, outcome) {
  await anew(page);
  await follow("Sign in with Example ID");
  await page.locator("[name=login]").fill(account);
  await page.locator("[name=password]").fill("any");
  await press("Sign-in");
  await press("Continue");
  await see(outcome);
}

async function openId(page, provider) {
  await follow("Access");
  await fill("Email address", BOB[0]);
  await choose("Role of the person", "Organization Owner");
  await press("Create invitation");
  await byProvider(page, "Bob@example.com", "Set a password first");
  for (const label of ["New password", "Repeat it"]) await fill(label, BOB[1]);
  await press("Set password");
  await byProvider(page, "eve@example.com", "has no account here");
  await byProvider(page, `${scene.person[0]} unverified`, "has not verified your email");
  await byProvider(page, `${BOB[0]} another`, "belonged to another account");
  const shared = { aud: ["coffer", "other"] };
  const foreign = [{ isForeignKey: true }, { aud: "other" }, { iss: "https://other.example" }, { ...shared, azp: "other" }];
  for (const forgery of [...foreign, { nonce: "x" }, { exp: 1 }]) {
    provider.forgery = forgery;
    await byProvider(page, "Bob@example.com", "was not accepted");
  }
  await inspect("foreign-token");
  await page.context().clearCookies();
  await page.reload();
  await see("was not begun in this browser");
  // Signed again and issued to this client, it passes: the refusals were for the changes.
  provider.forgery = { ...shared, azp: "coffer" };
  await byProvider(page, "Bob@example.com", "Invite a person");
}

async function secondFactor(page) {
  await press("Require a second factor");
  await anew(page);
  await signIn();
  await see("Your organization requires a second factor");
  await inspect("profile");
  const secret = await shown("Secret");
  await fill("Code from the app", code(secret));
  await fill("Your password", scene.person[1]);
  await press("Set up second factor");
  const recovery = (await shown("Recovery codes")).split("\n");
  await anew(page);
  await signIn();
  assert.match(await (await page.request.get(`${scene.url}/access`)).text(), /<h1>Sign in/);
  await enter(code(secret, 100), "The code is wrong");
  await inspect("wrong-code");
  const used = code(secret, 1);
  await enter(used, "Invite a person");
  // Without the second factor, another subject with this address gets no hold on the account.
  await byProvider(page, `${scene.person[0]} another`, "From your authenticator app");
  await byProvider(page, scene.person[0], "From your authenticator app");
  await enter(used, "already used");
  await enter(recovery[0], "Invite a person");
  await follow("Activity");
  for (const text of ["Example ID and a recovery code", "a password and an authenticator app", "already used", "was not accepted"]) await see(text);
  await byProvider(page, `${scene.person[0]} another`, "belonged to another account");
  writeFileSync(scene.codes, [used, ...recovery].join("\n"));
}

browse(async (page) => {
  const provider = await startProvider(scene);
  try {
    await openId(page, provider);
    await secondFactor(page);
  } finally {
    provider.stop();
  }
});
