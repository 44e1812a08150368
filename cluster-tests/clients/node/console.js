// An owner uses the console in Chromium. With COFFER_SCREENSHOTS, every inspected page is saved into that directory.

const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const { scene, ROLE, createRole, permitRole, disableKey, until } = require("./owner");

const hasScripts = scene.part !== "protectWithoutScripts";
let page;

const fill = (label, value) => page.getByLabel(label).fill(value);
const see = (text) => page.getByText(text).first().waitFor();
const shown = (caption) => page.locator("figure", { hasText: caption }).locator("pre").textContent();

/** By keyboard. */
async function activate(role, name) {
  await Promise.all([
    page.waitForEvent("load"),
    page.getByRole(role, { name, exact: true }).first().press("Enter"),
  ]);
}
const press = (name) => activate("button", name);
const follow = (name) => activate("link", name);

/** Without scripts, people reload. */
const watch = (locator) =>
  until(async () => (await locator.count()) > 0 || void (hasScripts || (await follow("Reload"))));

/** Checks the page on a phone in dark mode and on a desktop. */
async function inspect(name) {
  if (!hasScripts) return;
  await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [375, "dark"],
    [1440, "light"],
  ]) {
    await page.setViewportSize({ width, height: 600 });
    await page.emulateMedia({ colorScheme });
    const directory = process.env.COFFER_SCREENSHOTS;
    if (directory)
      await page.screenshot({ path: `${directory}/${name}-${width}.png`, fullPage: true, caret: "initial" });
    const found = await page.evaluate(async () => {
      const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
      return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
    });
    assert.deepEqual(found, [], `${name} at ${width}: ${found}`);
    assert.equal(
      await page.evaluate(() => document.documentElement.scrollWidth),
      width,
      `${name} is too wide`,
    );
  }
}

async function signIn() {
  await page.getByLabel("Email address").focus();
  await page.keyboard.insertText(scene.person[0]);
  await page.keyboard.press("Tab");
  await page.keyboard.insertText(scene.person[1]);
  await press("Sign in");
}

async function createProject() {
  await fill("Project name", "Shop");
  if (hasScripts) {
    await page.route("**/", (route) => route.fulfill({ headers: { "X-Session-Seconds": "60" } }));
    await see("Your session ends soon");
    await page.unrouteAll({ behavior: "wait" });
  }
  await page.context().clearCookies();
  await press("Create project");
  await inspect("login");
  await signIn();
  assert.equal(await page.getByLabel("Project name").inputValue(), "Shop", "the form outlives its session");
  await press("Create project");
  await fill("Cluster name", "orders");
  await fill("Endpoints", scene.endpoint);
  await press("Adopt cluster");
  await see("The cluster orders was adopted");
  await inspect("clusters");
}

async function setKey() {
  await follow("Advanced");
  await press("Authorize an IAM role");
  await createRole(await shown("Trust policy"));
  await fill("Role ARN", ROLE);
  await press("Authorize");
  await fill("Key ARN", scene.key);
  await fill("Fallback Regions", "eu-west-1");
  await press("Show the policy");
  const permissions = await shown("Permissions policy");
  await inspect("role");

  await follow("Choose the role and save your key");
  await fill("Customer master key ID", scene.key);
  await press("Test");
  await see("What to do about CK0003");
  await inspect("refused");
  await permitRole(permissions);
  await press("Test");
  await see("Every member can use it");
  await press("Save");
  await see("The key was saved");
}

async function switchCluster() {
  await follow("Clusters");
  await follow("Change encryption of orders");
  await inspect("review");
  await press("Turn encryption on");
  await inspect("cluster");
  const settled = page.locator("main", {
    has: page.getByText("On", { exact: true }),
    hasNotText: "Nothing can be changed",
  });
  await until(async () => (await follow("Reload"), await settled.count()));
  await follow("Advanced");
  await watch(page.getByRole("heading", { name: "Key accessible" }));
  await inspect("advanced");
}

async function lookAfterIt() {
  await follow("Access");
  await fill("Description", "Terraform");
  await page.getByLabel("Role of the API key").selectOption("Project Owner");
  await press("Create API key");
  assert.match(await shown("Private key"), /^[0-9a-f]{40}$/);
  await inspect("access");
  await follow(await shown("Public key"));
  await inspect("account");

  await follow("Alerts");
  await watch(page.getByText("Control of the key has changed"));
  await inspect("alerts");
  await follow("Control of the key has changed");
  await press("Acknowledge");
  await see("Warning, acknowledged");
  await inspect("alert");

  await follow("Keys");
  await page.getByLabel("Day").selectOption("Sunday");
  await fill("Hour in UTC", "3");
  await press("Save window");
  await press("Rotate");
  await see("The rotation has started");
  await inspect("keys");
  await watch(page.locator("#keys", { hasNotText: "updating" }));

  await follow("Activity");
  await see("Sundays at 03:00 UTC");
  await press("Verify audit logs");
  await see("All audit logs are intact");
  await inspect("activity");
}

async function protect() {
  for (const step of [createProject, setKey, switchCluster, lookAfterIt]) await step();
  for (const [link, name] of [
    ["Settings", "settings"],
    [scene.person[0], "profile"],
    ["Coffer", "projects"],
  ]) {
    await follow(link);
    await inspect(name);
  }
}

async function revoke() {
  await follow("Shop");
  await follow("Advanced");
  await see("Key accessible");
  await disableKey();
  const start = Date.now();
  await page.getByText("Key denied").first().waitFor({ timeout: 5000 });
  console.log(`the denial was shown after ${Date.now() - start} ms`);
  await inspect("denied");
  await page.goto(`${scene.url}/help/CK0001`);
  await inspect("help");
}

async function revoked() {
  await follow("Shop");
  const first = page.locator("#banners .notice").first();
  await watch(first.getByText(/the key was revoked.*UTC/));
  await watch(first.getByText("Members 1, 2, 3 have stopped"));
  await follow("Advanced");
  await inspect("revoked");
  await follow("What each key opens");
  await watch(page.locator("#inventory").getByRole("row", { name: /eu-west-1.*(Yes|Assume so)/ }));
  await inspect("inventory");
}

async function rescue() {
  await follow("Shop");
  await follow("Advanced");
  await see(/Nothing can be changed now.*is sealed/);
  await watch(page.getByRole("cell", { name: /Sealed.*unreachable/ }).nth(2));
  assert.deepEqual(await page.locator("main form button:enabled").allTextContents(), ["Test", "Save", "Change Region"]);
  await inspect("sealed");
  await page.getByLabel("Member", { exact: true }).selectOption("orders, member 1");
  await fill("Region to use", "eu-west-1");
  await press("Change Region");
  await see("has changed its Region");
  await fill("Home Region", "eu-west-1");
  await press("Save");
  await see("The key was saved");
  assert.equal(await page.getByLabel("Fallback Regions").inputValue(), "us-east-1");
  await inspect("rescued");
  await watch(page.locator("main", { hasNotText: "Nothing can be changed" }));
}

async function backups() {
  for (const link of ["Shop", "orders", "Manage backups"]) await follow(link);
  await see("backups need it");
  await fill("Database or collection", "shop");
  await fill("New name", "shop2");
  await press("Restore");
  await fill("Keep every moment for", "3 days");
  await press("Save schedule");
  await see("The schedule was saved");
  const restored = page.getByRole("row", { name: /shop2.*restored: 2/ });
  await until(async () => (await follow("Reload"), await restored.count()));
  await inspect("backups");
  await press("Move backups");
  await see("The backups were moved");
}

async function main() {
  const candidates = process.env.PATH.split(":").flatMap((folder) => [
    `${folder}/chromium`,
    `${folder}/chromium-browser`,
  ]);
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? candidates.find(existsSync),
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost",
    ],
  });
  page = await browser.newPage({ ignoreHTTPSErrors: true, javaScriptEnabled: hasScripts });
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  page.on(
    "console",
    (message) => message.text().includes("Content Security Policy") && errors.push(message.text()),
  );
  try {
    await page.goto(scene.url);
    await signIn();
    await { protect, protectWithoutScripts: protect, revoke, revoked, rescue, backups }[scene.part]();
    assert.deepEqual(errors, []);
  } catch (error) {
    console.log(await page.locator("main").innerText());
    throw error;
  } finally {
    await browser.close();
  }
}

main();
