import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseJaasUsers } from "../../../monitor/config/jaas.ts";
import { parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";

const parse = (text: string) => parseJaasUsers({ path: "jaas.conf", text });
const inServer = (options: string): string => `Server {\nModule required\n${options}\n};`;

const EXAMPLE = String.raw`
/* user_commented="x"
 */
QuorumServer { Module required user_peer="x"; };
Server {
  org.apache.zookeeper.server.auth.DigestLoginModule REQUIRED // user_old="x"
    username="ignored"
    user_alice = "a \"b\" \\ //c; }"
    "user_bob@example.com"=plain;
  other.Module optional user_zoë="ü";
};
Client { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true; };
`;

test("reads the users of the Server section", () => {
  expect(Object.fromEntries(parse(EXAMPLE))).toEqual({
    alice: 'a "b" \\ //c; }',
    "bob@example.com": "plain",
    zoë: "ü",
  });
});

test.each([
  ["", "jaas.conf: no SASL users"],
  ['Client { Module required user_a="hunter2"; };', "jaas.conf: no SASL users"],
  [inServer('user_a="hunter2"'), 'jaas.conf:4:1: expected an option or ";"'],
  [inServer('user_a "hunter2";'), 'jaas.conf:3:8: expected "="'],
  [inServer('user_a="hunter2;'), "jaas.conf:3:8: unexpected character"],
  [inServer('user_a="hunter2" user_a="x";'), "jaas.conf:3:18: user a is defined twice"],
  [inServer('user_="hunter2";'), "the user name is empty"],
  [inServer('user_a="";'), "the password of user a is empty"],
  [inServer('user_a="hunter2\\n";'), "write it literally"],
  [inServer(`user_a="$\{hunter2}";`), "write it literally"],
  ['Server { Module user_a="hunter2"; };', "jaas.conf:1:17: expected one of required"],
  ["Server { };\nServer { };", "jaas.conf:2:1: section Server is defined twice"],
  ["Server { com.sun.security.auth.module.Krb5LoginModule required; };", "Kerberos"],
])("rejects %j without revealing the password", (text, message) => {
  expect(() => parse(text)).toThrow(message);
  expect(() => parse(text)).not.toThrow("hunter2");
});

test("a damaged file is either accepted or a configuration error", async () => {
  const offset = fc.nat(EXAMPLE.length);
  await fc.assert(
    fc.property(offset, offset, fc.string(), (start, end, insertion) => {
      try {
        parse(EXAMPLE.slice(0, start) + insertion + EXAMPLE.slice(end));
      } catch (error) {
        expect(error).toMatchObject({ code: "CONFIG_INVALID" });
      }
    }),
  );
});

test("zoo.cfg can name several super users", () => {
  const text = "dataDir=/d\nsuperUser=old\nsuperUser=a\nzookeeper.superUser.1=b\nsuperUsers=c";
  expect([...parseZooCfg({ path: "zoo.cfg", text }).saslSuperUsers]).toEqual(["a", "b"]);
});
