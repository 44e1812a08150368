// An owner uses the console in Chromium.
const assert = require("node:assert/strict");
const { readFile } = require("node:fs/promises");
const { MongoClient } = require("mongodb");
const { hasScripts, browse, reveal, fill, choose, see, shown, press, follow, watch, inspect, signIn } = require("./browser");
const { scene, ROLE, createRole, permitRole, disableKey, until } = require("./owner");

let page;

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
  await follow("Vault");
  await fill("Key to set up", "vault://vault.example.com/transit/orders");
  await press("Show the commands");
  await see('path "transit/decrypt/orders"');
  await inspect("vault");
  await follow("AWS KMS");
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
  const settled = page.locator("main", {
    has: page.getByText("On", { exact: true }),
    hasNotText: "Nothing can be changed",
  });
  await until(async () => (await follow("Reload"), await settled.count()));
  await follow("Advanced");
  await watch(page.getByRole("heading", { name: "Key accessible" }));
  await inspect("advanced");
  if (hasScripts) {
    await follow("Coffer");
    await see("0 open");
    await follow("Shop");
  }
}

async function lookAfterIt() {
  await follow("Access");
  await fill("Description", "Terraform");
  await choose("Role of the API key", "Project Owner");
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
  await choose("Day", "Sunday");
  await fill("Hour in UTC", "3");
  await press("Save window");
  await press("Rotate");
  await see("The rotation has started");
  await watch(page.locator("#keys", { hasNotText: "updating" }));

  await follow("Activity");
  await fill("Person, cluster or words", "ada window");
  await press("Filter");
  await see("Sundays at 03:00 UTC");
  await press("Verify audit logs");
  await see("All audit logs are intact");
}

async function protect() {
  for (const step of [createProject, setKey, switchCluster, lookAfterIt]) await step();
  for (const [link, name] of [
    ["Settings", "settings"],
    ["Coffer", "projects"],
  ]) {
    await follow(link);
    await inspect(name);
  }
}

/** An application gets its user, and the index that it lacks. */
async function tune() {
  for (const link of ["Shop", "orders", "Database users"]) await follow(link);
  await fill("Name of the user", "<i>app");
  await choose("Role 1", "read");
  await press("Create user");
  await see("Enter the database for the role read");
  await fill("Database of role 1", "reports");
  await press("Create user");
  await follow("Change <i>app");
  await inspect("change-user");
  const form = page.locator("#chosen");
  await form.getByLabel("Keep read@reports").uncheck();
  await form.getByLabel("Role 1", { exact: true }).selectOption("readWrite");
  await form.getByLabel("Database of role 1").fill("shop");
  await form.getByLabel("Give it a new password").check();
  await press("Change user");
  await page.getByRole("row", { name: /^<i>app A password authSource=admin readWrite@ ?shop Change/ }).waitFor();
  const auth = { username: "<i>app", password: await shown("Password") };
  await inspect("users");
  const client = await MongoClient.connect(`mongodb://${scene.endpoint}/?tls=true`, { auth });
  try {
    const orders = client.db("shop").collection("<i>orders");
    await orders.insertMany(Array.from({ length: 5000 }, (_, at) => ({ at, customer: `secret-${at % 500}` })));
    await orders.find({ customer: "secret-7" }).sort({ at: -1 }).toArray();
    await follow("Queries");
    await page.getByRole("row", { name: /find shop.<i>orders.*COLLSCAN.*Missing index.*5,000 10$/ }).waitFor();
    assert.doesNotMatch(await page.content(), /secret-|coffer_admin/);
    const key = /createIndex\((.*)\)/.exec(await shown("For mongosh"))[1];
    assert.equal(key, '{"customer": 1, "at": -1}');
    await inspect("queries");
    await orders.createIndex(JSON.parse(key));
    await follow("Reload");
    assert.equal(await page.getByText("Missing index").count(), 0);
    const fields = [{ type: "vector", path: "customer", numDimensions: 2, similarity: "cosine" }];
    await orders.createSearchIndex({ name: "<b>near", type: "vectorSearch", definition: { fields } });
    await until(async () => (await orders.listSearchIndexes().next()).queryable);
  } finally {
    await client.close();
  }
  await follow("Overview");
  await watch(page.getByRole("row", { name: /^shop 1 5,000/ }));
  assert.equal(await page.locator("#load").getByRole("img").count(), 6);
  await watch(page.locator(".chart", { hasText: /Write latency.*p50 \d.*p99 \d/s }));
  await watch(page.locator(".marks .election"));
  assert.equal(await page.getByRole("row", { name: /^Member \d/ }).count(), 3);
  await inspect("cluster");
  await follow("shop");
  // No customer is a vector.
  await page.getByRole("row", { name: /^<i>orders: <b>near.* vectorSearch Ready 5,000 5,000 / }).waitFor();
  await inspect("search-indexes");
  await follow("Keys");
  await watch(page.locator(".tree li li", { hasText: /member 3.*Version.*old.*Database\s+shop/s }));
  await inspect("keys");
}

async function download(link) {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: link }).click()]);
  return readFile(await file.path(), "utf8");
}

/** All members are down, and the console has restarted since. */
async function audit() {
  await follow("Activity");
  await page.getByLabel("Topic").selectOption("Revocations");
  await press("Filter");
  await see("Denied the key: members 1, 2, 3. Stopped: members 1, 2, 3.");
  await reveal(page.getByText("Saw that the key was revoked").first());
  await see("Found the key denied in us-east-1");
  await inspect("activity");
  assert.equal((await download("Download as CSV")).match(/MEMBER_STOPPED/g).length, 3);
  await follow("Report");
  const rows = (table, name) => page.getByRole("table", { name: table }).getByRole("row", { name }).count();
  assert.equal(await rows("Revocations", /member \d.*After \d+ s Not yet/), 3);
  assert.equal(await rows("Which keys", new RegExp(`data on the members ${scene.key}.*Now`)), 1);
  assert.equal(await rows("Who held", /ada@example.com Project Owner/), 1);
  assert.equal(await rows("rotations", /Rotated the master key/), 3);
  assert.equal(await rows("audit chains", /Passed/), 3);
  await inspect("report");
  const saved = await download("Save as a file");
  assert(saved.includes("database user &#60;i&#62;app") && !/<i>|@shop|<script/.test(saved));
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
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.locator("#key-state").getByRole("button", { name: "Copy the ARN" }).press("Enter");
  await until(async () => (await page.evaluate(() => navigator.clipboard.readText())) === scene.key);
  await follow("What each key opens");
  await watch(page.locator("#inventory").getByRole("row", { name: /eu-west-1.*(Yes|Assume so)/ }));
  await inspect("inventory");
  await follow("Backups");
  await see("Its backups are shown when its leader answers");
  // This refreshes the page at once.
  await Promise.all([page.waitForResponse(page.url()), page.locator("#stay").dispatchEvent("click")]);
  await inspect("backups-unknown");
  await see("the key was revoked");
  assert.equal(await page.locator("#offline:visible, #outdated:visible").count(), 0);
  await audit();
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
  await see("Every moment from");
  await inspect("backups");
  await press("Move backups");
  await see("The backups were moved");
  await press("Test now");
  await follow("Report");
  const tested = page.getByRole("table", { name: "Tests of backups" }).getByText("Passed");
  await until(async () => (await follow("Reload"), await tested.count()));
  await follow("Activity");
  await fill("Person, cluster or words", "restore complete");
  await press("Filter");
  await see(/the restore \d+ is complete/);
}

/** All replicas are disabled, except one that members may not describe. */
async function hiddenReplica() {
  for (const link of ["Shop", "orders"]) await follow(link);
  const list = page.locator("#inventory");
  await watch(list.getByRole("row", { name: /sa-east-1.*Assume so.*AccessDenied/ }));
  await see("1 of 4 keys and replicas could not be checked");
  assert.equal(await page.getByText("None of these").count(), 0);
  await inspect("hidden-replica");
}

/** One backup needs no key, and another needs `scene.key`, which is disabled. */
async function allClear() {
  for (const link of ["Shop", "orders", "Manage backups"]) await follow(link);
  const rows = (table, name) => page.getByRole("table", { name: table }).getByRole("row", { name }).count();
  await see("Some backups can't be restored");
  assert.equal(await page.locator("#state .state").textContent(), "At risk");
  assert.equal(await page.getByText("Do not disable or delete").count(), 0);
  assert.equal(await rows("Backups", new RegExp(`Can't be opened us-east-1 …${scene.key.slice(-8)}`)), 1);
  await inspect("backups-at-risk");
  await page.locator("#delete-unencrypted-confirm").fill("orders");
  await press("Delete unencrypted backups");
  await see("Backups that were deleted: 1");
  assert.equal(await rows("Backups", /Not encrypted/), 0);
  assert.equal(await page.getByText("Every moment from").count(), 1, "only that of the current key");

  await fill("Description", "to be deleted");
  await press("Take backup");
  await until(async () => (await follow("Reload"), await rows("Backups", /to be deleted/)));
  const ofRow = page.getByRole("row", { name: /to be deleted/ }).getByRole("link", { name: "Delete" });
  await Promise.all([page.waitForEvent("load"), ofRow.press("Enter")]);
  await page.locator("#delete-confirm").fill("other");
  await press("Delete backup");
  await see("Type orders to confirm.");
  await page.locator("#delete-confirm").fill("orders");
  await press("Delete backup");
  await see("Backups that were deleted: 1");
  assert.equal(await rows("Backups", /to be deleted/), 0);

  const opened = new Date().toISOString().slice(0, 19).replace("T", " ");
  await follow("Report");
  const chains = await page.locator("dl div", { hasText: "Audit chains" }).innerText();
  assert(/\bVerified\s+up to (.*) UTC/.exec(chains)[1] >= opened, chains);
  assert.equal(await rows("disabled or refused", new RegExp(`${scene.key} (Disabled|unusable).*Now`)), 2);
  assert.equal(await rows("Who held", /database user app readWrite@coffer_admin.*Now/), 1);
  assert.equal(await rows("Who held", /operator CN=operator organizationOwner .can take control of the key/), 1);
  assert.equal(await rows("Changes of accounts", /user app. Its roles: readWrite@coffer_admin/), 1);
  await inspect("verified-report");
}

/** The tenant's role is created only when its own page has shown the policies. */
async function tenants() {
  await createProject();
  for (const link of ["orders", "Tenants"]) await follow(link);
  await fill("Name of the tenant", "acme");
  await fill("Its databases", "acme, acme_*");
  await press("Add tenant");
  await see("names are reserved");
  await press("Make a link");
  const [project, link] = [page.url(), await shown("Link")];
  await inspect("tenant-waits");
  await page.goto(link);
  await inspect("tenant-own-choice");
  await follow("Vault or OpenBao");
  await fill("Address of your Vault", "https://vault.example.com:8200/ui/vault/dashboard");
  await fill("Name of the key", "orders");
  await press("Show the next steps");
  assert.match(await shown("Commands"), /path "transit\/decrypt\/orders"/);
  assert.doesNotMatch(await page.locator("main").innerText(), /ARN|external ID/);
  await inspect("tenant-own-vault");
  await follow("AWS KMS");
  await fill("ARN of your key", "alias/orders");
  await press("Show the next steps");
  await see("This is not the ARN of a key");
  await fill("ARN of your key", scene.key);
  await press("Show the next steps");
  const connect = async () => (await fill("ARN of the role", ROLE), press("Connect and test the key"));
  await connect();
  await see("can't assume your role");
  await inspect("tenant-own-setup");
  const permissions = await shown("Permissions policy");
  await createRole(await shown("Trust policy"));
  await connect();
  await see("Your role may not use the key");
  await permitRole(permissions);
  await connect();
  await see("Your key works");
  await inspect("tenant-own-open");
  await page.goto(project);
  const becomes = (name) => until(async () => (await follow("Tenants"), page.getByRole("row", { name }).count()));
  await becomes(/^acme Open 0/);
  await follow("acme");
  await press("Rotate");
  await see("has a new version");
  await disableKey();
  await becomes(/^acme Revoked/);
  await follow("acme");
  await inspect("tenant-revoked");
  await page.goto(link);
  await see("Your key is disabled");
  await inspect("tenant-own-revoked");
  await page.goto(project);
  await fill("Type its name", "acme");
  await press("Remove tenant");
  await see("This cluster has no tenants");
  await managedTenant();
}

async function managedTenant() {
  await follow("Tenants");
  await fill("Rule", "t_{tenant}");
  await press("Save rule");
  await see("The rule was set");
  await fill("Name of the tenant", "globex");
  await fill("Its databases", "globex");
  await (await reveal(page.getByLabel("Use a managed key"))).check();
  await press("Add tenant");
  await fill("Storage quota", "10 GiB");
  await press("Save tenant");
  await press("Suspend tenant");
  await see("The tenant is suspended");
  await press("Resume tenant");
  await press("Make a link");
  const [project, link] = [page.url(), await shown("Link")];
  await inspect("tenant-managed");
  await page.goto(link);
  await see("You can replace it by a key in your own key service");
  await inspect("tenant-own-managed");

  await page.goto(project);
  await fill("Days in which it can be cancelled", "0");
  await fill("Type the tenant to erase", "globex");
  await press("Erase tenant");
  await see("The erasure was ordered");
  await until(async () => (await page.goto(link), page.getByText("has erased your data").count()));
  await inspect("tenant-own-erased");
  await page.goto(project);
  await press("Show the receipt");
  assert.equal(JSON.parse(JSON.parse(await shown("Signed file")).statement).complete, true);
  await inspect("tenant-erased");
  await fill("Type the tenant to release", "globex");
  await press("Release names");
  await see("names are free");
}

browse((opened) => {
  page = opened;
  const parts = { protect, tune, revoke, revoked, rescue, backups, hiddenReplica, allClear, tenants };
  return { ...parts, protectWithoutScripts: protect }[scene.part]();
});
