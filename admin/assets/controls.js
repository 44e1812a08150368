// Adds to pages that work without it: buttons to copy, and a guard against sending a form twice.

const BUSY_SECONDS = 10;

function addCopyButton(figure) {
  const button = Object.assign(document.createElement("button"), {
    type: "button",
    textContent: "Copy",
    ariaLive: "polite",
  });
  button.addEventListener("click", async () => {
    await navigator.clipboard.writeText(figure.querySelector("pre").textContent);
    button.textContent = "Copied";
  });
  figure.querySelector("figcaption").append(button);
}

async function copyArn({ target }) {
  if (!target.dataset?.arn) return;
  await navigator.clipboard.writeText(target.dataset.arn);
  target.textContent = "Copied";
}

/** A test can take seconds, and a second click would repeat the change. */
function sendOnce(event) {
  if (event.target.ariaBusy) event.preventDefault();
  event.target.ariaBusy = "true";
  setTimeout(() => (event.target.ariaBusy = null), BUSY_SECONDS * 1000);
}

document.querySelectorAll("[data-copy]").forEach(addCopyButton);
document.addEventListener("click", copyArn);
document.addEventListener("submit", sendOnce);
