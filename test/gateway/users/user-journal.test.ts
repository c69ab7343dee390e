import fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { newUser } from "../../../gateway/users/user.ts";
import {
  changedSince,
  decodeJournal,
  encodeJournal,
  filterUserNames,
  MAX_JOURNAL_LENGTH,
  readUserNames,
  readUsers,
  type UserJournal,
  withChange,
} from "../../../gateway/users/user-journal.ts";
import { NONCE_SIZE, UserSeal } from "../../../gateway/users/user-seal.ts";
import { KEY, MapFixture } from "../../cluster/coordination/map-fixture.ts";

test("returns the users changed since any revision that the journal holds", () => {
  const names = fc.array(fc.constantFrom("a", "b", "c"), { maxLength: MAX_JOURNAL_LENGTH + 20 });
  fc.assert(
    fc.property(names, fc.nat({ max: MAX_JOURNAL_LENGTH + 30 }), (changes, known) => {
      let journal: UserJournal = decodeJournal(new Uint8Array(0));
      for (const [token, name] of changes.entries()) {
        journal = decodeJournal(encodeJournal(withChange(journal, { name, token })));
      }
      const isKnown = known <= changes.length && changes.length - known <= MAX_JOURNAL_LENGTH;
      const expected = isKnown ? [...new Set(changes.slice(known))] : undefined;
      expect(changedSince(journal, known)).toEqual(expected);
    }),
  );
});

test("ignores znodes whose names start with a dot", () => {
  expect(filterUserNames(["b", ".claim", "a"])).toEqual(["a", "b"]);
});

test("a missing or unreadable user does not prevent reading the others", async () => {
  const fixture = await MapFixture.start();
  const tree = { client: fixture.connect(), seal: new UserSeal(KEY) };
  const alice = newUser({ name: "alice", createdMs: 1 });
  const path = "/kelp/user/alice";
  fixture.server.change(path, tree.seal.seal(alice, { path, nonce: new Uint8Array(NONCE_SIZE) }));
  fixture.server.change("/kelp/user/bob", utf8("x"));
  expect(await fixture.until(readUserNames(tree))).toEqual(["alice", "bob"]);
  const codes: string[] = [];
  const read = readUsers(tree, ["alice", "bob", "carol"], ({ code }) => codes.push(code));
  expect([...(await fixture.until(read))]).toEqual([
    ["alice", alice],
    ["bob", undefined],
    ["carol", undefined],
  ]);
  expect(codes).toEqual(["UNREADABLE"]);
});
