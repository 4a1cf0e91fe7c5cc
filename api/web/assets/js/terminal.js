// A terminal in a running job. `api_types::session` describes the protocol.

import { FitAddon } from "./xterm-fit.js";
import { Terminal } from "./xterm.js";

/** Bytes of input in one message. */
const DATA_BYTES_MAX = 64 << 10;
/** Bytes of earlier output that are shown after attaching. */
const REPLAY_BYTES = 16 << 10;
/** Bytes that may wait to be drawn. A browser cannot slow the sender, so it drops the rest. */
const PENDING_BYTES_MAX = 4 << 20;

const view = document.getElementById("terminal");
const status = document.getElementById("terminal-status");
const disconnect = document.getElementById("disconnect");
const screenReader = document.querySelector("[name=screen-reader]");

let terminal = null;
let socket = null;
let isOpen = false;
let isReplaying = false;
let pendingBytes = 0;

function createTerminal() {
  view.hidden = false;
  const { fontFamily, backgroundColor, color } = getComputedStyle(view);
  terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    theme: { background: backgroundColor, foreground: color },
    minimumContrastRatio: 4.5,
    screenReaderMode: screenReader.checked,
    scrollback: 5000,
    // A job must not open pages or dialogs.
    linkHandler: { activate() {} },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(view.firstElementChild);
  fit.fit();
  new ResizeObserver(() => requestAnimationFrame(() => fit.fit())).observe(view);
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  terminal.onResize(sendSize);
  terminal.onBinary((text) => sendInput(Uint8Array.from(text, (byte) => byte.charCodeAt(0))));
  terminal.onData((text) => {
    // Nobody waits for the answers to queries in earlier output.
    if (isReplaying && pendingBytes > 0 && text.startsWith("\x1b")) return;
    isReplaying = false;
    sendInput(new TextEncoder().encode(text));
  });
}

const size = () => ({ rows: terminal.rows, columns: terminal.cols });

function sendSize() {
  if (isOpen) socket.send(JSON.stringify({ type: "resize", ...size() }));
}

function sendInput(bytes) {
  for (let start = 0; isOpen && start < bytes.length; start += DATA_BYTES_MAX) {
    socket.send(new Uint8Array([0, ...bytes.subarray(start, start + DATA_BYTES_MAX)]));
  }
}

function draw(bytes) {
  if (pendingBytes > PENDING_BYTES_MAX) {
    status.textContent = "Connected. Some output came too fast and was left out.";
    return;
  }
  pendingBytes += bytes.length;
  terminal.write(bytes, () => (pendingBytes -= bytes.length));
}

function receive({ data }) {
  if (typeof data !== "string") return draw(new Uint8Array(data, 1));
  const message = JSON.parse(data);
  if (message.type === "opened") {
    isOpen = true;
    status.textContent = "Connected.";
    sendSize();
    terminal.focus();
  } else if (message.type === "refused") {
    close(`Cannot connect: ${message.problem.detail}.`);
  } else if (message.type === "ended" && message.exit) {
    close(`The shell has ended with exit code ${message.exit.code}.`);
  } else if (message.type === "ended") {
    close(`The session has ended: ${message.message}.`);
  }
}

function close(reason) {
  if (socket) socket.onopen = socket.onmessage = socket.onclose = null;
  socket?.close();
  [socket, isOpen] = [null, false];
  status.textContent = reason;
  if (view.contains(document.activeElement) || disconnect.matches(":focus")) status.focus();
  disconnect.hidden = true;
}

function connect(kind) {
  close("Connecting …");
  if (terminal) terminal.reset();
  else createTerminal();
  isReplaying = kind === "attach";
  const request = isReplaying
    ? { attach: { stdout_offset: -REPLAY_BYTES } }
    : { exec: { program: "shell", env: { TERM: "xterm-256color" }, terminal: size() } };
  socket = new WebSocket(`wss://${location.host}${view.dataset.socket}`);
  socket.binaryType = "arraybuffer";
  socket.onopen = () => socket.send(JSON.stringify(request));
  socket.onmessage = receive;
  socket.onclose = () =>
    close(isOpen ? "The connection to the head was lost." : "Cannot connect. Reload the page.");
  disconnect.hidden = false;
}

document.addEventListener("click", ({ target }) => {
  if (target.dataset.connect) connect(target.dataset.connect);
});
disconnect.addEventListener("click", () => close("Disconnected."));
screenReader.checked = localStorage.getItem("screen-reader") === "true";
screenReader.addEventListener("change", () => {
  localStorage.setItem("screen-reader", screenReader.checked);
  if (terminal) terminal.options.screenReaderMode = screenReader.checked;
});
