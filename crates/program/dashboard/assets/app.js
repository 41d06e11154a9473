// Connects the page to its session, which sends HTML, and passes on what the user does.

import { isScrolledUp, patch } from "./patch.js";
import { connectTerminal } from "./terminal.js";

const page = document.getElementById("page");
const disconnected = document.getElementById("disconnected");
let socket;

function send(message) {
  if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message));
}

// Each address has its own session. The old page stays in sight until the new one arrives.
function open() {
  const offered = new URLSearchParams(location.hash.slice(1)).get("token");
  if (offered) history.replaceState(null, "", location.pathname + location.search);
  const token = offered ?? localStorage.getItem("token") ?? "";
  if (socket) {
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }
  let isFirst = true;
  socket = new WebSocket(`ws://${location.host}/session`);
  socket.onopen = () => send({ token, path: location.pathname, query: location.search });
  socket.onmessage = ({ data }) => {
    if (isFirst) page.replaceChildren();
    patch(page, data);
    if (isFirst) arrive(token);
    isFirst = false;
    const parts = ["h1", "#health"].map((selector) => page.querySelector(selector)?.textContent);
    document.title = [...parts, "swarm"].filter(Boolean).join(" · ");
    send("shown");
  };
  // No retry: whoever gets the port next would get the token.
  socket.onclose = () => {
    disconnected.hidden = isSignedOut();
    page.querySelector("dialog")?.remove();
    for (const control of page.querySelectorAll("button, input, textarea")) control.disabled = true;
  };
}

function isSignedOut() {
  return page.querySelector("#signed-out") !== null;
}

function arrive(token) {
  // An old link must not replace a valid token.
  if (!isSignedOut()) localStorage.setItem("token", token);
  disconnected.hidden = true;
  scrollTo(0, 0);
  page.querySelector("main").focus({ preventScroll: true });
}

function follow(link) {
  history.pushState(null, "", link.href);
  if (link.closest("#pages")) send({ query: location.search });
  else open();
}

async function copy(button) {
  await navigator.clipboard.writeText(button.previousElementSibling.textContent);
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = "Copy"), 1500);
}

// Lines must not move while the user reads or selects them.
function pauseLogsIfRead() {
  const logs = page.querySelector("#logs");
  if (!logs || page.querySelector("[data-resume]")) return;
  const selection = getSelection();
  if (isScrolledUp(logs) || (!selection.isCollapsed && logs.contains(selection.anchorNode))) send("pause");
}

function returnToEndOfLogs() {
  const logs = page.querySelector("#logs");
  logs?.scrollTo(0, logs.scrollHeight);
  getSelection().removeAllRanges();
}

// The event does not bubble.
page.addEventListener("scroll", pauseLogsIfRead, true);
document.addEventListener("selectionchange", pauseLogsIfRead);

page.addEventListener("click", (event) => {
  const target = event.target.closest("a, button");
  if (target?.matches("a") && !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey)) {
    event.preventDefault();
    follow(target);
  } else if (target?.matches("[data-send]")) {
    if (target.matches("[data-resume]")) returnToEndOfLogs();
    send(JSON.parse(target.dataset.send));
  } else if (target?.matches("[data-copy]")) {
    copy(target);
  }
});

page.addEventListener("submit", (event) => {
  event.preventDefault();
  if (event.target.dataset.send) send(JSON.parse(event.target.dataset.send));
});

page.addEventListener("input", ({ target }) => {
  if (target.id === "replicas") send({ replicas: target.value });
  if (target.id === "search") {
    const query = target.value ? `?${new URLSearchParams({ q: target.value })}` : "";
    history.replaceState(null, "", location.pathname + query);
    send({ query });
  }
});

// Escape closes a dialog. The event does not bubble.
page.addEventListener("close", () => send("cancel"), true);

addEventListener("keydown", (event) => {
  const search = document.getElementById("search");
  if (event.key === "/" && search && !event.target.matches("input, textarea")) {
    event.preventDefault();
    search.focus();
  }
});

addEventListener("popstate", open);
addEventListener("pageshow", ({ persisted }) => persisted && open());
connectTerminal(page, send);
open();
