// Adds to pages that work without it: current states, and a warning before the session ends.

const WARNING_SECONDS = 120;
const ANSWER_SECONDS = 10;

const main = document.querySelector("main");
const byId = (id) => document.getElementById(id);
let sessionEnd = Date.now() + main.dataset.session * 1000;

/** Changes only the nodes that differ, so that focus, selection and a screen reader's place stay. */
function update(shown, fresh) {
  // The time of a state's check is no news.
  if (shown.title && fresh.title) shown.title = fresh.title;
  // What somebody has opened stays open.
  if (shown.localName === "details" && fresh.localName === "details") fresh.open = shown.open;
  if (shown.isEqualNode(fresh)) return;
  if (!shown.cloneNode().isEqualNode(fresh.cloneNode())) return shown.replaceWith(fresh);
  const children = [...fresh.childNodes];
  if (children.length !== shown.childNodes.length) return shown.replaceChildren(...children);
  [...shown.childNodes].forEach((child, at) => update(child, children[at]));
}

/** With the header, a request doesn't extend the session. */
async function refresh(headers = { "X-Refresh": "1" }) {
  try {
    const response = await fetch(location.href, {
      headers,
      signal: AbortSignal.timeout(ANSWER_SECONDS * 1000),
    });
    // A page whose cluster is down has a status of failure, and current banners.
    const isPage = response.ok || response.headers.has("X-Session-Seconds");
    byId("offline").hidden = isPage;
    if (!isPage) return;
    if (response.ok && byId("unanswered")) return location.assign(location.pathname);
    byId("outdated").hidden = response.ok || Boolean(byId("unanswered"));
    sessionEnd = Date.now() + response.headers.get("X-Session-Seconds") * 1000;
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    for (const fresh of page.querySelectorAll("[data-live]")) update(byId(fresh.id), fresh);
    // Forms that an outage had disabled.
    for (const { form } of page.querySelectorAll("fieldset:enabled")) {
      byId(form.id)?.querySelector(".obstacle")?.remove();
      byId(form.id)?.querySelector("fieldset").removeAttribute("disabled");
    }
  } catch {
    byId("offline").hidden = false;
  }
}

function showSession() {
  const seconds = (sessionEnd - Date.now()) / 1000;
  byId("ending").hidden = seconds <= 0 || seconds > WARNING_SECONDS;
  byId("ended").hidden = seconds > 0;
}

async function keepCurrent() {
  if (!document.hidden && byId("updates").control.checked) await refresh();
  showSession();
  setTimeout(keepCurrent, main.dataset.refresh * 1000);
}

byId("updates").hidden = false;
byId("print")?.removeAttribute("hidden");
byId("print")?.addEventListener("click", () => print());
byId("stay").addEventListener("click", () => refresh({}).then(showSession));
setTimeout(keepCurrent, main.dataset.refresh * 1000);
