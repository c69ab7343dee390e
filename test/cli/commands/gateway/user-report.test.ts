import { expect, test } from "vitest";
import {
  keyLines,
  userLines,
  userReport,
  userTable,
} from "../../../../cli/commands/gateway/user-report.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { newUser } from "../../../../gateway/users/user.ts";

const key = { accessKey: "AK", secretKey: new Secret("secretsecret"), createdMs: 0 };
const alice = newUser({
  name: "alice",
  id: "0123",
  tenant: "corp",
  createdMs: 0,
  isSuspended: true,
  keys: [key],
  quota: { bytesMax: 2 ** 30 },
});

test("a user is shown without its secrets, unless they are asked for", () => {
  expect(userLines(alice).join("")).toBe(
    `user          alice
id            corp$0123
display name  alice
e-mail        -
tenant        corp
state         suspended
quota         1.0 GiB
buckets       at most 1,000
made          1970-01-01 00:00:00
access key    AK, of 1970-01-01 00:00:00
`,
  );
  expect(userLines(alice, { withSecrets: true }).at(-1)).toBe("secret key    secretsecret\n");
  expect(JSON.stringify(userReport(alice))).not.toContain("secret");
  expect(userReport(alice, { withSecrets: true }).keys[0]?.secretKey).toBe("secretsecret");
  expect(keyLines(key)).toEqual(["access key  AK\n", "secret key  secretsecret\n"]);
});

test("many are shown as a table", () => {
  const bob = newUser({ name: "bob", createdMs: 0, isAdmin: true, email: "bob@x" });
  expect(userTable([alice, bob]).join("")).toBe(
    `NAME   KEYS  STATE      QUOTA    E-MAIL  DISPLAY NAME
alice     1  suspended  1.0 GiB  -       alice
bob       0  admin      none     bob@x   bob
`,
  );
});
