import { EventEmitter } from "node:events";
import { beforeEach, expect, test } from "vitest";
import {
  canDraw,
  Terminal,
  type TerminalInput,
  type TerminalOutput,
} from "../../../../cli/commands/status/terminal.ts";

class FakeTerminal extends EventEmitter {
  isTTY = true;
  isRaw = false;
  columns = 10;
  text = "";

  setRawMode(isRaw: boolean): this {
    this.isRaw = isRaw;
    return this;
  }
  resume(): this {
    return this;
  }
  pause(): this {
    return this;
  }
  write(text: string): boolean {
    this.text += text;
    return true;
  }
}

let fake: FakeTerminal;
let keys: string;
let resizeCount: number;
beforeEach(() => {
  [fake, keys, resizeCount] = [new FakeTerminal(), "", 0];
});

function open(): Terminal {
  return new Terminal({
    input: fake as unknown as TerminalInput,
    output: fake as unknown as TerminalOutput,
    onKey: (key) => {
      keys += key;
    },
    onResize: () => {
      resizeCount += 1;
    },
  });
}

test("it has another screen for itself, and gives the first one back as it was", () => {
  const terminal = open();
  expect([fake.text, fake.isRaw]).toEqual(["\x1b[?1049h\x1b[?25l", true]);
  fake.text = "";
  terminal.close();
  terminal.close();
  terminal.draw(["too late\n"]);
  expect([fake.text, fake.isRaw]).toEqual(["\x1b[?25h\x1b[?1049l", false]);
  fake.emit("data", Buffer.from("q"));
  fake.emit("resize");
  expect([keys, resizeCount]).toEqual(["", 0]);
});

test("a picture is written over the one before, and the last line does not scroll it away", () => {
  const terminal = open();
  fake.text = "";
  terminal.draw(["one\n", "\n", "three, and more\n"]);
  expect(fake.text).toBe("\x1b[H\x1b[2Kone\r\n\x1b[2K\r\n\x1b[J\x1b[2Kthree, and");
});

test("keys and new sizes are told", () => {
  open();
  fake.emit("data", Buffer.from("aq\x03"));
  fake.emit("resize");
  expect([keys, resizeCount]).toEqual(["aq\x03", 1]);
});

test("without a keyboard it shows all the same", () => {
  fake.isTTY = false;
  open().close();
  expect(fake.isRaw).toBe(false);
});

test("neither a pipe nor a dumb terminal has a screen", () => {
  expect(canDraw({ isTTY: true }, { TERM: "xterm" })).toBe(true);
  expect(canDraw({ isTTY: true }, { TERM: "dumb" })).toBe(false);
  expect(canDraw({}, { TERM: "xterm" })).toBe(false);
});
