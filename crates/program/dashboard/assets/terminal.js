// Turns keys into the bytes that xterm sends, and reports the terminal's size. The session draws the screen.

const ESC = "\x1b";
const CURSOR_KEYS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
const PLAIN_KEYS = { Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: ESC };
const ESCAPED_KEYS = {
  Insert: "[2~", Delete: "[3~", PageUp: "[5~", PageDown: "[6~",
  F1: "OP", F2: "OQ", F3: "OR", F4: "OS", F5: "[15~", F6: "[17~", F7: "[18~", F8: "[19~", F9: "[20~", F10: "[21~",
};

// Returns nothing for text, which arrives as input, and for the keys that the browser keeps.
function sequenceOf(event) {
  const { key, ctrlKey, altKey, shiftKey, metaKey, target } = event;
  if (metaKey || event.isComposing || (ctrlKey && key === "v")) return;
  if (shiftKey && (ctrlKey || key === "Tab" || key === "Insert")) return;
  if (key in CURSOR_KEYS) {
    const prefix = "applicationKeys" in target.dataset ? "O" : "[";
    return ESC + (ctrlKey ? "[1;5" : prefix) + CURSOR_KEYS[key];
  }
  if (key in ESCAPED_KEYS) return ESC + ESCAPED_KEYS[key];
  if (ctrlKey && !altKey && /^[ @-_a-z]$/.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  if (altKey && !ctrlKey && /^[a-z.]$/.test(key)) return ESC + key;
  return PLAIN_KEYS[key];
}

function sizeOf(terminal) {
  const style = getComputedStyle(terminal);
  const canvas = document.createElement("canvas").getContext("2d");
  canvas.font = `${style.fontSize} ${style.fontFamily}`;
  return {
    columns: Math.floor(terminal.clientWidth / canvas.measureText("0").width),
    rows: Math.floor(terminal.clientHeight / parseFloat(style.lineHeight)),
  };
}

export function connectTerminal(page, send) {
  const terminal = () => document.getElementById("terminal");
  const on = (name, selector, handle) =>
    page.addEventListener(name, (event) => event.target.closest(selector) && handle(event));
  const type = (text) => {
    // The session limits the size of a message.
    for (const keys of text.toWellFormed().match(/.{1,10000}/gsu) ?? []) send({ keys });
    terminal().scrollTop = terminal().scrollHeight;
  };
  const takeText = ({ target, isComposing }) => {
    if (isComposing) return;
    type(target.value);
    target.value = "";
  };

  on("submit", "#run", ({ target }) => send({ run: { program: target.program.value.trim(), size: sizeOf(terminal()) } }));
  on("input", "#keyboard", takeText);
  on("compositionend", "#keyboard", takeText);
  on("keydown", "#keyboard", (event) => {
    const sequence = sequenceOf(event);
    if (sequence === undefined) return;
    event.preventDefault();
    type(sequence);
  });
  on("paste", "#keyboard", (event) => {
    event.preventDefault();
    // An escape character could end the brackets early.
    const text = event.clipboardData.getData("text").replaceAll(ESC, "").replace(/\r?\n/g, "\r");
    type("bracketedPaste" in event.target.dataset ? `${ESC}[200~${text}${ESC}[201~` : text);
  });
  on("click", "#terminal", () => {
    if (getSelection().isCollapsed) document.getElementById("keyboard")?.focus({ preventScroll: true });
  });
  addEventListener("resize", () => terminal() && send({ resize: sizeOf(terminal()) }));
}
