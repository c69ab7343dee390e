import { expect, test } from "vitest";
import { configurationXml, filterXml, ruleXml } from "../../webhooks/events.ts";
import { startBucket } from "./gateway-fixture.ts";

const PATH = "/bucket?notification";
const PUT = "ObjectCreated:Put";

async function start(owners = ["alice"]) {
  const fixture = await startBucket();
  await fixture.gateway.webhooks.add({ name: "hook", url: "http://hook", owners });
  return { fixture, alice: fixture.caller() };
}

test("returns the stored rules, and an empty configuration removes them", async () => {
  const { fixture, alice } = await start();
  const queue = `<QueueConfiguration><Id>q</Id><Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue><Event>s3:ObjectRemoved:*</Event>${filterXml({ Prefix: "a+b%2B/", Suffix: ".jpg" })}</QueueConfiguration>`;
  expect((await alice.put(PATH, configurationXml(queue, ruleXml("hook")))).outcome).toBe("200");
  const found = await alice.get(PATH);
  expect(found.text).toContain(queue);
  expect(found.all("Topic")).toEqual(["arn:aws:sns:::hook"]);
  expect(found.all("Id")).toEqual(["q", expect.stringMatching(/./)]);
  expect((await alice.put(PATH, found.text)).outcome).toBe("200");
  expect((await fixture.caller("bob").get(PATH)).outcome).toBe("403 AccessDenied");
  expect((await fixture.caller("bob").put(PATH, found.text)).outcome).toBe("403 AccessDenied");
  await alice.put(PATH, configurationXml());
  expect((await alice.get(PATH)).text).toMatch(/"><\/NotificationConfiguration>$/);
});

test("rejects an invalid configuration and keeps the old one", async () => {
  const { alice } = await start();
  await alice.put(PATH, configurationXml(ruleXml("hook")));
  const before = (await alice.get(PATH)).text;
  const filtered = (filters: Record<string, string>) => ruleXml("hook", PUT, filterXml(filters));
  const cases = {
    "400 InvalidArgument": [
      ruleXml("unknown"),
      ruleXml("hook").replace("arn:aws:sns:::hook", "http://169.254.169.254/"),
      ruleXml("hook").replace("sns", "sqs"),
      ruleXml("hook", "ObjectRestore:*"),
      ruleXml("hook", "*"),
      filtered({ infix: "a" }),
      filtered({ prefix: "a", Prefix: "b" }),
      filtered({ prefix: "100%" }),
      filtered({ prefix: "a".repeat(1_025) }),
      ruleXml("hook") + filtered({ suffix: ".jpg" }),
      filtered({ prefix: "a", suffix: "pg" }) + filtered({ prefix: "ab", suffix: ".jpg" }),
      ruleXml("hook", PUT, "<Id>a</Id>") + ruleXml("hook", "ObjectAcl:Put", "<Id>a</Id>"),
    ],
    "400 MalformedXML": [
      ruleXml("hook", PUT, "<Filter><S3Tags/></Filter>"),
      "<TopicConfiguration><Topic>arn:aws:sns:::hook</Topic></TopicConfiguration>",
      ruleXml("hook").repeat(101),
    ],
    "501 NotImplemented": ["<CloudFunctionConfiguration/>", "<EventBridgeConfiguration/>"],
  };
  for (const [outcome, documents] of Object.entries(cases)) {
    for (const rules of documents) {
      expect((await alice.put(PATH, configurationXml(rules))).outcome, rules).toBe(outcome);
    }
  }
  expect((await alice.get(PATH)).text).toBe(before);
});

test.each([
  ["*", "200", "200"],
  ["alice", "200", "400 InvalidArgument"],
  ["acme$*", "400 InvalidArgument", "200"],
  ["acme$carol", "400 InvalidArgument", "200"],
  ["carol", "400 InvalidArgument", "400 InvalidArgument"],
])("a webhook for %s is available only to matching owners", async (owner, ...outcomes) => {
  const { fixture, alice } = await start([owner]);
  const carol = fixture.caller("carol");
  await carol.put("/bucket");
  const body = configurationXml(ruleXml("hook"));
  const responses = [await alice.put(PATH, body), await carol.put(PATH, body)];
  expect(responses.map(({ outcome }) => outcome)).toEqual(outcomes);
});
