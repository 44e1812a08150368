// Chromium on the console. With COFFER_SCREENSHOTS, every inspected page is saved into that directory.
const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const { scene, until } = require("./owner");

const hasScripts = scene.part !== "protectWithoutScripts";
const errors = [];
let page;

/** Opens what hides an element, by keyboard. */
async function reveal(locator) {
  await locator.waitFor({ state: "attached" });
  const closed = locator.locator("xpath=ancestor::details[not(@open)]/summary");
  while (await closed.count()) await closed.first().press("Enter");
  return locator;
}

const fill = async (label, value) => (await reveal(page.getByLabel(label))).fill(value);
const choose = async (label, option) =>
  (await reveal(page.getByLabel(label, { exact: true }))).selectOption(option);
const see = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const shown = (caption) => page.locator("figure", { hasText: caption }).locator("pre").textContent();

/** By keyboard. */
async function activate(role, name) {
  const target = await reveal(page.getByRole(role, { name, exact: true, includeHidden: true }).first());
  await Promise.all([page.waitForEvent("load"), target.press("Enter")]);
}
const press = (name) => activate("button", name);
const follow = (name) => activate("link", name);

/** Without scripts, people reload. */
const watch = (locator) =>
  until(async () => (await locator.count()) > 0 || void (hasScripts || (await follow("Reload"))));

/** Runs in the page. Backticks, and words that are spread over two lines, outside blocks of code. */
function untidyWords() {
  const [texts, range, found] = [document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), new Range(), []];
  while (texts.nextNode()) {
    const node = texts.currentNode;
    if (node.parentElement.closest("pre, thead")) continue;
    for (const { 0: word, index } of node.data.matchAll(/`|\b[A-Za-z]+\b/g)) {
      range.setStart(node, index);
      range.setEnd(node, index + word.length);
      if (word === "`" || new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) found.push(word);
    }
  }
  return found;
}

/** On a phone and on a desktop, light and dark. */
async function photograph(name, directory) {
  for (const width of [375, 1440]) {
    for (const colorScheme of ["light", "dark"]) {
      await page.setViewportSize({ width, height: 600 });
      await page.emulateMedia({ colorScheme });
      const path = `${directory}/${name}-${width}-${colorScheme}.png`;
      await page.screenshot({ path, fullPage: true, caret: "initial" });
    }
  }
}

/** Checks the page with all that opens on demand, on a phone in dark mode and on a desktop. */
async function inspect(name) {
  if (!hasScripts) return;
  if (process.env.COFFER_SCREENSHOTS) await photograph(name, process.env.COFFER_SCREENSHOTS);
  const [banners, reasons] = await Promise.all(
    ["#banners .notice", ".obstacle"].map((what) => page.locator(`${what}:visible`).allTextContents()),
  );
  if (banners.length > 1 || new Set(reasons).size < reasons.length) errors.push(`${name}: ${banners} ${reasons}`);
  const opened = await page.evaluateHandle(() =>
    [...document.querySelectorAll("details:not([open])")].map((one) => Object.assign(one, { open: true })),
  );
  await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [375, "dark"],
    [1440, "light"],
  ]) {
    await page.setViewportSize({ width, height: 600 });
    await page.emulateMedia({ colorScheme });
    const found = await page.evaluate(async () => {
      const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
      return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
    });
    found.push(...(await page.evaluate(untidyWords)));
    if ((await page.evaluate(() => document.documentElement.scrollWidth)) !== width) found.push("too wide");
    errors.push(...found.map((flaw) => `${name} at ${width}: ${flaw}`));
  }
  await opened.evaluate((all) => all.forEach((one) => (one.open = false)));
}

async function signIn([email, password] = scene.person) {
  await page.getByLabel("Email address").focus();
  await page.keyboard.insertText(email);
  await page.keyboard.press("Tab");
  await page.keyboard.insertText(password);
  await press("Sign in");
}

/** Runs `steps` with the page, signed in as the owner. */
async function browse(steps) {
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
  page.on("pageerror", (error) => errors.push(error));
  page.on(
    "console",
    (message) => message.text().includes("Content Security Policy") && errors.push(message.text()),
  );
  try {
    await page.goto(scene.url);
    await signIn();
    await steps(page);
    assert.deepEqual(errors, []);
  } catch (error) {
    console.log(await page.locator("body").innerText());
    throw error;
  } finally {
    await browser.close();
  }
}

module.exports = { hasScripts, browse, reveal, fill, choose, see, shown, press, follow, watch, inspect, signIn };
