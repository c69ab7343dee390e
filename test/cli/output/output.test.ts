import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import {
  formatJsonLine,
  pageOut,
  print,
  printJson,
  terminalOptions,
  writeOut,
  writeOutAsync,
} from "../../../cli/output/output.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

let out = "";
function captureStdout(): void {
  out = "";
  vi.spyOn(process.stdout, "write").mockImplementation((chunk) => {
    out += chunk;
    return true;
  });
}
afterEach(() => vi.restoreAllMocks());

test("JSON is one line, with bigints as strings", async () => {
  expect(formatJsonLine({ a: 2n ** 60n, b: undefined, c: ["x\n"] })).toBe(
    '{"a":"1152921504606846976","c":["x\\n"]}\n',
  );
  captureStdout();
  await printJson([1]);
  expect(out).toBe("[1]\n");
});

test("prints JSON or formatted lines, and does not call the formatter for JSON", async () => {
  captureStdout();
  const never = (): never => {
    throw new Error("must not be called");
  };
  await print({ json: true }, 1, never);
  await print({}, "a", (value) => [`${value}\n`, "b\n"]);
  expect(out).toBe("1\na\nb\n");
});

test("preserves the order of long output", async () => {
  captureStdout();
  const lines = Array.from({ length: 1_234 }, (_, at) => `${at}\n`);
  await print({}, 0, () => lines);
  expect(out).toBe(lines.join(""));
});

test("a pipe has no color and no width limit", () => {
  const { maxWidth, paint } = terminalOptions();
  expect(maxWidth).toBeUndefined();
  expect(paint("bad", "x")).toBe("x");
});

class CapturingStream extends Writable {
  text = "";

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString();
    done();
  }
}

async function* asyncLines(count: number): AsyncGenerator<string> {
  for (let index = 0; index < count; index++) yield `line ${index}\n`;
}

const folder = useTemporaryDirectory(beforeEach);

describe("pageOut", () => {
  test.each([
    [false, { PAGER: "false" }],
    [true, { PAGER: "" }],
    [true, { PAGER: "cat" }],
  ])("bypasses the pager with isTerminal=%s and %j", async (isTerminal, env) => {
    const output = new CapturingStream();
    await pageOut(asyncLines(3), { isTerminal, env, output });
    expect(output.text).toBe("line 0\nline 1\nline 2\n");
  });

  test("runs $PAGER on a terminal and waits for it", async () => {
    const output = new CapturingStream();
    const file = join(folder, "paged");
    const env = { ...process.env, PAGER: `cat > '${file}'` };
    await pageOut(asyncLines(3), { isTerminal: true, env, output });
    expect(readFileSync(file, "utf8")).toBe("line 0\nline 1\nline 2\n");
    expect(output.text).toBe("");
  });

  test("closes the pager before it rethrows an error of the source", async () => {
    const file = join(folder, "paged");
    const env = { ...process.env, PAGER: `{ cat; echo end; } > '${file}'` };
    async function* failing(): AsyncGenerator<string> {
      yield* asyncLines(1);
      throw new Error("listing failed");
    }
    const paged = pageOut(failing(), { isTerminal: true, env, output: new CapturingStream() });
    await expect(paged).rejects.toThrow("listing failed");
    expect(readFileSync(file, "utf8")).toBe("line 0\nend\n");
  });

  test("writes directly if no pager is installed", async () => {
    const output = new CapturingStream();
    await pageOut(asyncLines(1), {
      isTerminal: true,
      env: { PATH: folder, TERM: "xterm" },
      output,
    });
    expect(output.text).toBe("line 0\n");
  });

  test.each([
    ["xterm", ""],
    ["dumb", "line 0\n"],
    [undefined, "line 0\n"],
  ])("runs less only on a capable terminal: TERM=%s", async (TERM, unpaged) => {
    writeFileSync(join(folder, "less"), "#!/bin/sh\nread line\n", { mode: 0o755 });
    const output = new CapturingStream();
    await pageOut(asyncLines(1), { isTerminal: true, env: { PATH: folder, TERM }, output });
    expect(output.text).toBe(unpaged);
  });

  test("stops when the user quits the pager", async () => {
    const env = { ...process.env, PAGER: "head -1 >/dev/null" };
    await pageOut(asyncLines(10_000_000), { isTerminal: true, env, output: new CapturingStream() });
  });
});

function* lines(count: number): Generator<string> {
  for (let index = 0; index < count; index += 1) yield `line ${index}\n`;
}

/** Returns a stream on which every write fails with the given error code. */
function failingStream(code: string): Writable {
  const error = Object.assign(new Error(`write ${code}`), { code });
  const output = new Writable({ highWaterMark: 1, write: (_chunk, _, done) => done(error) });
  return output.on("error", () => {});
}

describe("writeOut", () => {
  test("batches writes and respects backpressure", async () => {
    let writes = 0;
    let size = 0;
    const output = new Writable({
      highWaterMark: 1,
      write(chunk: Buffer, _, done) {
        writes += 1;
        size += chunk.length;
        setImmediate(done);
      },
    });
    await writeOut(output, lines(100_000));
    expect(size).toBe([...lines(100_000)].join("").length);
    expect(writes).toBeLessThan(30);
  });

  test("flushes short output", async () => {
    const output = new PassThrough();
    await writeOut(output, ["a", "b"]);
    output.end();
    expect((await buffer(output)).toString()).toBe("ab");
  });

  test("stops on EPIPE", async () => {
    let producedCount = 0;
    function* endless(): Generator<string> {
      for (; producedCount < 1e7; producedCount += 1) yield "x".repeat(1000);
    }
    await writeOut(failingStream("EPIPE"), endless());
    expect(producedCount).toBeLessThan(1000);
  });

  test("stops when the stream closes without an error", async () => {
    const output = new Writable({
      highWaterMark: 1,
      write: () => setImmediate(() => output.destroy()),
    });
    await writeOut(output, lines(100_000));
    expect(output.destroyed).toBe(true);
  });

  test("rejects on other write errors", async () => {
    await expect(writeOut(failingStream("ENOSPC"), lines(100_000))).rejects.toThrow("ENOSPC");
  });
});

describe("writeOutAsync", () => {
  test("writes each chunk before requesting the next", async () => {
    const output = new CapturingStream();
    async function* chunks(): AsyncGenerator<string> {
      yield "a";
      expect(output.text).toBe("a");
      yield "b";
    }
    await writeOutAsync(output, chunks());
    expect(output.text).toBe("ab");
  });

  test("stops pulling chunks on EPIPE", async () => {
    let producedCount = 0;
    async function* endless(): AsyncGenerator<string> {
      for (; producedCount < 1e6; producedCount += 1) yield "x".repeat(1000);
    }
    await writeOutAsync(failingStream("EPIPE"), endless());
    expect(producedCount).toBeLessThan(1000);
  });
});
