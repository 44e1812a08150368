// Chromium on the console. With COFFER_SCREENSHOTS, every inspected page is saved into that directory.
const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const { scene, until } = require("./owner");

const hasScripts = scene.part !== "protectWithoutScripts";
const errors = [];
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
    found.push(...(await page.evaluate(untidyWords)));
    if ((await page.evaluate(() => document.documentElement.scrollWidth)) !== width) found.push("too wide");
    errors.push(...found.map((flaw) => `${name} at ${width}: ${flaw}`));
  }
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

module.exports = { hasScripts, browse, fill, see, shown, press, follow, watch, inspect, signIn };
