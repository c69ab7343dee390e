import { describe, expect, test } from "vitest";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { lifecycleRules } from "../../../../gateway/s3/protocol/lifecycle.ts";
import { lifecycleXml, readLifecycle } from "../../../../gateway/s3/protocol/lifecycle-xml.ts";
import { expectXml } from "./expect-xml.ts";

const bodyOf = (...rules: readonly string[]) =>
  `<LifecycleConfiguration xmlns="x">${rules.map((rule) => `<Rule>${rule}</Rule>`).join("")}</LifecycleConfiguration>`;
const ENABLED = "<Status>Enabled</Status>";
const DAYS = "<Expiration><Days>1</Days></Expiration>";
const PREFIX = "<Prefix>a/</Prefix>";
const TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>";

describe("a rule comes back", () => {
  test.each([
    ["of the old form", `<ID>1</ID>${PREFIX}${ENABLED}${DAYS}`],
    ["for everything", `<ID>1</ID><Filter></Filter><Status>Disabled</Status>${DAYS}`],
    ["with one condition", `<ID>1</ID><Filter><Prefix></Prefix></Filter>${ENABLED}${DAYS}`],
    [
      "with several",
      `<ID>1</ID>
       <Filter><And>
         ${PREFIX}${TAG}
         <ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan>
       </And></Filter>
       ${ENABLED}
       <Expiration><Date>2017-09-27T00:00:00.000Z</Date></Expiration>
       <NoncurrentVersionExpiration>
         <NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>5</NewerNoncurrentVersions>
       </NoncurrentVersionExpiration>`,
    ],
    [
      "that clears up",
      `<ID>1</ID><Filter></Filter>${ENABLED}
       <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>
       <AbortIncompleteMultipartUpload>
         <DaysAfterInitiation>2</DaysAfterInitiation>
       </AbortIncompleteMultipartUpload>`,
    ],
  ])("%s as it was given, also from where it is stored", (_, rule) => {
    const rules = readLifecycle(bodyOf(rule));
    expectXml(lifecycleXml(rules), bodyOf(rule).replace('xmlns="x"', "xmlns"));
    const stored = decode(lifecycleRules, encode(lifecycleRules, rules));
    expect(lifecycleXml(stored)).toEqual(lifecycleXml(rules));
  });
});

test("a rule without an id gets one that no other has", () => {
  const nameless = `${PREFIX}${ENABLED}${DAYS}`;
  const rules = readLifecycle(bodyOf(nameless, `<ID>rule-1</ID>${nameless}`, nameless));
  expect(rules.map(({ id }) => id)).toEqual(["rule-2", "rule-1", "rule-3"]);
});

test("conditions side by side must hold like those inside And", () => {
  const inner = "<And><Prefix>a</Prefix><Tag><Key>b</Key><Value></Value></Tag></And>";
  const [rule] = readLifecycle(bodyOf(`<Filter>${PREFIX}${TAG}${inner}</Filter>${ENABLED}${DAYS}`));
  expect(rule?.filter).toMatchObject({
    prefix: "a/",
    tags: [
      { key: "b", value: "" },
      { key: "k", value: "v" },
    ],
  });
});

const expiration = (content: string) => `${PREFIX}${ENABLED}<Expiration>${content}</Expiration>`;
const marker = "<ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>";
const abort =
  "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
const transition = (date: string) =>
  `${PREFIX}${ENABLED}${DAYS}<Transition><Date>${date}</Date><StorageClass>GLACIER</StorageClass></Transition>`;

test.each([
  ["no rules", "MalformedXML", bodyOf()],
  ["no status", "MalformedXML", bodyOf(`${PREFIX}${DAYS}`)],
  ["a status in small letters", "MalformedXML", bodyOf(`${PREFIX}<Status>enabled</Status>${DAYS}`)],
  ["neither filter nor prefix", "MalformedXML", bodyOf(`${ENABLED}${DAYS}`)],
  ["both", "MalformedXML", bodyOf(`${PREFIX}<Filter/>${ENABLED}${DAYS}`)],
  ["no action", "InvalidRequest", bodyOf(`${PREFIX}${ENABLED}`)],
  ["an expiration of nothing", "MalformedXML", bodyOf(expiration(""))],
  ["one of two kinds", "MalformedXML", bodyOf(expiration(`<Days>1</Days>${marker}`))],
  ["no days", "InvalidArgument", bodyOf(expiration("<Days>0</Days>"))],
  ["less than none", "InvalidArgument", bodyOf(expiration("<Days>-1</Days>"))],
  ["no date", "MalformedXML", bodyOf(expiration("<Date>20200101</Date>"))],
  // As boto3 sends 20200101.
  ["a time of day", "InvalidArgument", bodyOf(expiration("<Date>1970-08-22T19:08:21Z</Date>"))],
  ["a long id", "InvalidArgument", bodyOf(`<ID>${"a".repeat(256)}</ID>${PREFIX}${ENABLED}${DAYS}`)],
  [
    "an id twice",
    "InvalidArgument",
    bodyOf(...new Array(2).fill(`<ID>a</ID>${PREFIX}${ENABLED}${DAYS}`)),
  ],
  ["uploads with tags", "InvalidRequest", bodyOf(`<Filter>${TAG}</Filter>${ENABLED}${abort}`)],
  ["a transition at a time of day", "InvalidArgument", bodyOf(transition("1970-08-22T19:08:21Z"))],
  ["a transition", "NotImplemented", bodyOf(transition("2022-09-27"))],
])("%s: %s", (_, code, body) => {
  expect(() => readLifecycle(body)).toThrow(expect.objectContaining({ code }));
});
