import { describe, expect, test } from "vitest";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { lifecycleRules } from "../../../../gateway/s3/protocol/lifecycle.ts";
import { lifecycleXml, readLifecycle } from "../../../../gateway/s3/protocol/lifecycle-xml.ts";
import { expectXml } from "./fixture.ts";

const bodyOf = (...rules: readonly string[]) =>
  `<LifecycleConfiguration xmlns="x">${rules.map((rule) => `<Rule>${rule}</Rule>`).join("")}</LifecycleConfiguration>`;
const ENABLED = "<Status>Enabled</Status>";
const DAYS = "<Expiration><Days>1</Days></Expiration>";
const PREFIX = "<Prefix>a/</Prefix>";
const TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>";

describe("round-trips through XML and the codec", () => {
  test.each([
    ["with a top-level prefix", `<ID>1</ID>${PREFIX}${ENABLED}${DAYS}`],
    ["with an empty filter", `<ID>1</ID><Filter></Filter><Status>Disabled</Status>${DAYS}`],
    ["with one condition", `<ID>1</ID><Filter><Prefix></Prefix></Filter>${ENABLED}${DAYS}`],
    [
      "with several conditions",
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
      "that removes delete markers and uploads",
      `<ID>1</ID><Filter></Filter>${ENABLED}
       <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>
       <AbortIncompleteMultipartUpload>
         <DaysAfterInitiation>2</DaysAfterInitiation>
       </AbortIncompleteMultipartUpload>`,
    ],
  ])("a rule %s", (_, rule) => {
    const rules = readLifecycle(bodyOf(rule));
    expectXml(lifecycleXml(rules), bodyOf(rule).replace('xmlns="x"', "xmlns"));
    const stored = decode(lifecycleRules, encode(lifecycleRules, rules));
    expect(lifecycleXml(stored)).toEqual(lifecycleXml(rules));
  });
});

test("generates a unique ID for a rule without one", () => {
  const nameless = `${PREFIX}${ENABLED}${DAYS}`;
  const rules = readLifecycle(bodyOf(nameless, `<ID>rule-1</ID>${nameless}`, nameless));
  expect(rules.map(({ id }) => id)).toEqual(["rule-2", "rule-1", "rule-3"]);
});

test("combines sibling conditions with those inside And", () => {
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
  ["a lowercase status", "MalformedXML", bodyOf(`${PREFIX}<Status>enabled</Status>${DAYS}`)],
  ["neither filter nor prefix", "MalformedXML", bodyOf(`${ENABLED}${DAYS}`)],
  ["both filter and prefix", "MalformedXML", bodyOf(`${PREFIX}<Filter/>${ENABLED}${DAYS}`)],
  ["no action", "InvalidRequest", bodyOf(`${PREFIX}${ENABLED}`)],
  ["an empty expiration", "MalformedXML", bodyOf(expiration(""))],
  ["two kinds of expiration", "MalformedXML", bodyOf(expiration(`<Days>1</Days>${marker}`))],
  ["zero days", "InvalidArgument", bodyOf(expiration("<Days>0</Days>"))],
  ["negative days", "InvalidArgument", bodyOf(expiration("<Days>-1</Days>"))],
  ["a malformed date", "MalformedXML", bodyOf(expiration("<Date>20200101</Date>"))],
  // This is what boto3 sends for 20200101.
  [
    "a date that is not at midnight",
    "InvalidArgument",
    bodyOf(expiration("<Date>1970-08-22T19:08:21Z</Date>")),
  ],
  ["a long ID", "InvalidArgument", bodyOf(`<ID>${"a".repeat(256)}</ID>${PREFIX}${ENABLED}${DAYS}`)],
  [
    "a duplicate ID",
    "InvalidArgument",
    bodyOf(...new Array(2).fill(`<ID>a</ID>${PREFIX}${ENABLED}${DAYS}`)),
  ],
  [
    "an upload abort with a tag filter",
    "InvalidRequest",
    bodyOf(`<Filter>${TAG}</Filter>${ENABLED}${abort}`),
  ],
  [
    "a transition that is not at midnight",
    "InvalidArgument",
    bodyOf(transition("1970-08-22T19:08:21Z")),
  ],
  ["a transition", "NotImplemented", bodyOf(transition("2022-09-27"))],
])("rejects %s with %s", (_, code, body) => {
  expect(() => readLifecycle(body)).toThrow(expect.objectContaining({ code }));
});
