import { CommanderError, InvalidArgumentError } from "@commander-js/extra-typings";
import { describe, expect, test } from "vitest";
import { describeFailure, EXIT_CODE } from "../../../cli/args/errors.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { ZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";

describe("describeFailure", () => {
  test.each<[what: string, error: unknown, exitCode: number]>([
    ["--help", new CommanderError(0, "commander.helpDisplayed", ""), 0],
    ["usage error", new CommanderError(1, "commander.unknownCommand", "x"), 2],
    ["OperationError", new OperationError("TIMEOUT", "no response"), 75],
    ["ClusterError", new ClusterError("TIMEOUT", "osd.3 did not respond"), 1],
    ["ZooKeeperError", new ZooKeeperError("NOAUTH", { operation: "getData", path: "/a" }), 1],
    ["interruption", new ClusterError("INTERRUPTED", "ending"), 130],
    ["failed assertion", thrownBy(() => assert(false, "never")), 70],
    ["thrown string", "a word", 70],
    ["thrown undefined", undefined, 70],
  ])("exit code for %s", (_, error, exitCode) => {
    expect(describeFailure(error).exitCode).toBe(exitCode);
  });

  test("uses the default width on a terminal that reports none", () => {
    const error = new OperationError("FAILED", "one two");
    expect(describeFailure(error, 0)).toEqual(describeFailure(error));
  });

  test("prints a ZooKeeper error on one line", () => {
    const error = new ZooKeeperError("NOAUTH", { operation: "getData", path: "/a" });
    const { text } = describeFailure(error, 200);
    expect(text).toMatch(/^kelp: getData \/a: NOAUTH: .*\n$/);
    expect(text.split("\n")).toHaveLength(2);
  });

  test("reports a wrong cluster key without calling it an invalid setting", () => {
    const cause = new ZooKeeperError("NOAUTH", { operation: "getData", path: "/kelp" });
    const error = new ClusterError("CONFIG_INVALID", "check --key-file", { cause });
    expect(describeFailure(error)).toEqual({
      text: "kelp: wrong cluster key: check --key-file\n",
      exitCode: 1,
    });
  });

  test("does not repeat what commander has printed", () => {
    expect(describeFailure(new CommanderError(1, "commander.unknownCommand", "x")).text).toBe("");
  });

  test("prints an InvalidArgumentError from an action as a usage error", () => {
    const failure = describeFailure(new InvalidArgumentError("A number is needed."));
    expect(failure).toEqual({ text: "kelp: A number is needed.\n", exitCode: EXIT_CODE.usage });
  });

  test("explains a ClusterError with its causes and without a stack trace", () => {
    const cause = new Error("connect ECONNREFUSED", { cause: "no route" });
    const { text } = describeFailure(new ClusterError("UNREACHABLE", "osd.3 at h:6800", { cause }));
    expect(text).toBe(
      "kelp: osd.3 at h:6800 (UNREACHABLE: cannot connect to the peer; check that it is\n" +
        "  running and that its address is correct)\n" +
        "  because: connect ECONNREFUSED\n  because: no route\n",
    );
  });

  test("wraps at the terminal width without splitting long words", () => {
    const path = `/var/lib/${"x".repeat(90)}`;
    const lines = `cannot open ${path}: one two\n  Try ${"again ".repeat(20)}and again.`;
    const { text } = describeFailure(new OperationError("FAILED", lines), 40);
    expect(text.split("\n")).toEqual([
      "kelp: cannot open",
      `  ${path}:`,
      "  one two",
      "  Try again again again again again",
      "    again again again again again again",
      "    again again again again again again",
      "    again again again and again.",
      "",
    ]);
  });

  test("omits a cause that the message already quotes", () => {
    const cause = new Error("ENOENT: no such file", { cause: new Error("ENOENT") });
    const error = new ClusterError("STORE_FAILED", "cannot read a: ENOENT: no such file", {
      cause,
    });
    expect(describeFailure(error).text).not.toContain("because");
    const other = new Error("Database failed to open", { cause });
    expect(
      describeFailure(new ClusterError("STORE_FAILED", "cannot open b", { cause: other })).text,
    ).toMatch(/\n {2}because: Database failed to open\n {2}because: ENOENT: no such file\n$/);
  });

  test("terminates on a circular cause chain", () => {
    const error = new ClusterError("TIMEOUT", "first", { cause: new Error("second") });
    Object.assign(error.cause as Error, { cause: error });
    expect(describeFailure(error).text.split("\n").length).toBeLessThan(10);
  });

  test("prints a stack trace and asks for a report on an internal error", () => {
    const { text } = describeFailure(thrownBy(() => assert(false, "two leaders")));
    expect(text).toMatch(/^AssertionError: two leaders\n {4}at /);
    expect(text).toContain("errors.test.ts");
    expect(text).toMatch(/this is a bug in Kelp.*open an issue/);
    expect(text).toContain(process.version);
    expect(text).toMatch(/\.\n$/);
  });
});

function thrownBy(body: () => void): unknown {
  try {
    body();
  } catch (error) {
    return error;
  }
  throw new Error("nothing was thrown");
}

test("a disk error is not reported as a bug", () => {
  const exitCodeOf = (errno: number) =>
    describeFailure(Object.assign(new Error("failed"), { errno, syscall: "open" })).exitCode;
  const [eio, euclean, ebadf] = [-5, -117, -9];
  expect([eio, euclean, ebadf].map(exitCodeOf)).toEqual([1, 1, EXIT_CODE.bug]);
});
