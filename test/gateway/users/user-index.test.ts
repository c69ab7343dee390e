import fc from "fast-check";
import { expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import { UserIndex } from "../../../gateway/users/user-index.ts";

const NAMES = ["a", "b", "c"];
const KEYS = ["K1", "K2", "K3"];

/** Who has what, so that each is somebody's alone; users without a mail or key are there too. */
const world = fc.record({
  there: fc.subarray(NAMES),
  suspended: fc.subarray(NAMES),
  keys: fc.tuple(...KEYS.map(() => fc.constantFrom(...NAMES))),
  email: fc.constantFrom(...NAMES),
});
type World = typeof world extends fc.Arbitrary<infer T> ? T : never;

function usersOf({ there, suspended, keys, email }: World): User[] {
  return there.map((name) =>
    newUser({
      name,
      id: `id-${name}`,
      createdMs: 1,
      isSuspended: suspended.includes(name),
      email: email === name ? "One@x" : "",
      keys: KEYS.filter((_, at) => keys[at] === name).map((accessKey) => ({
        accessKey,
        secretKey: new Secret(accessKey + name),
        createdMs: 1,
      })),
    }),
  );
}

test("whatever passes from one to another, everybody is found by what is theirs", () => {
  fc.assert(
    fc.property(fc.array(world, { minLength: 1, maxLength: 5 }), (worlds) => {
      const index = new UserIndex();
      for (const each of worlds) {
        const users = usersOf(each);
        index.update(new Map(NAMES.map((name) => [name, users.find((one) => one.name === name)])));
        expect(index.size).toBe(users.length);
        expect(index.byEmail("oNE@x")).toBe(users.find(({ email }) => email !== ""));
        for (const name of NAMES) {
          expect(index.byId(`id-${name}`)).toBe(users.find((one) => one.name === name));
        }
        for (const wanted of KEYS) {
          const holder = users.find(
            ({ keys, isSuspended }) =>
              !isSuspended && keys.some(({ accessKey }) => accessKey === wanted),
          );
          const found = index.byAccessKey(wanted);
          expect(found?.user).toBe(holder);
          expect(found?.secretKey.reveal()).toBe(holder && wanted + holder.name);
        }
      }
    }),
  );
});
