import { expect, test } from "vitest";
import { extractCommands } from "./document-commands.ts";

test.each([
  ["```sh\nkelp osd out 3   # and wait\n```", ["osd", "out", "3"]],
  ["```\n$ kelp status | head\n```", ["status"]],
  [
    "```sh\nuntil kelp osd safe-to-destroy 3; do sleep 10; done\n```",
    ["osd", "safe-to-destroy", "3"],
  ],
  ["```sh\nkelp controller 2> log &\n```", ["controller"]],
  [
    '```sh\nkelp user create alice \\\n  --name "Alice B."\n```',
    ["user", "create", "alice", "--name", "Alice B."],
  ],
])("extracts a complete command from %j", (markdown, words) => {
  expect(extractCommands(markdown)).toEqual([{ words, isComplete: true }]);
});

test("marks a command in inline code as possibly incomplete", () => {
  expect(extractCommands("Write `kelp osd out`.\n")).toEqual([
    { words: ["osd", "out"], isComplete: false },
  ]);
});
