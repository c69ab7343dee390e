import { expect, test } from "vitest";
import { cannedAcl, createAcl, grantTo, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import { aclXml, readAcl } from "../../../../gateway/s3/access/acl-xml.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { accounts, codeOf } from "./fixture.ts";

const XSI = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"';

test("writes an ACL as S3 does and parses it back", () => {
  const acl = cannedAcl("public-read", { owner: "bob-id", bucketOwner: "bob-id" });
  const text = writeXml(aclXml(acl ?? privateAcl(""), accounts));
  expect(text.split("\n").at(-1)).toBe(
    [
      '<AccessControlPolicy xmlns="http://s3.amazonaws.com/doc/2006-03-01/">',
      "<Owner><ID>bob-id</ID><DisplayName>BOB</DisplayName></Owner><AccessControlList>",
      `<Grant><Grantee ${XSI} xsi:type="Group">`,
      "<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>",
      "</Grantee><Permission>READ</Permission></Grant>",
      `<Grant><Grantee ${XSI} xsi:type="CanonicalUser">`,
      "<ID>bob-id</ID><DisplayName>BOB</DisplayName>",
      "</Grantee><Permission>FULL_CONTROL</Permission></Grant>",
      "</AccessControlList></AccessControlPolicy>",
    ].join(""),
  );
  expect(readAcl(text, "bob-id", accounts)).toEqual(acl);
});

function documentOf(list: string, owner = "<Owner><ID>bob-id</ID></Owner>"): string {
  return `<AccessControlPolicy>${owner}<AccessControlList>${list}</AccessControlList></AccessControlPolicy>`;
}

function grant(type: string, who: string, permission = "READ"): string {
  const grantee = `<Grantee ${XSI} xsi:type="${type}">${who}</Grantee>`;
  return `<Grant>${grantee}<Permission>${permission}</Permission></Grant>`;
}

test("resolves email grantees to IDs and accepts an empty grant list", () => {
  const email = "<EmailAddress>CAROL@example.com</EmailAddress>";
  const acl = readAcl(documentOf(grant("AmazonCustomerByEmail", email), ""), "bob-id", accounts);
  expect(acl).toEqual(createAcl("bob-id", [grantTo("acme$carol", "READ")]));
  expect(readAcl(documentOf(""), "bob-id", accounts).grants).toEqual([]);
});

test.each([
  ["AccessDenied", documentOf("", "<Owner><ID>alice-id</ID></Owner>")],
  ["InvalidArgument", documentOf(grant("CanonicalUser", "<ID>_foo</ID>"))],
  ["MalformedACLError", documentOf(grant("CanonicalUser", "<ID>bob-id</ID>", "read"))],
  ["MalformedACLError", documentOf(grant("Robot", "<ID>bob-id</ID>"))],
  ["MalformedACLError", documentOf(grant("CanonicalUser", ""))],
  ["MalformedACLError", "<AccessControlPolicy/>"],
  ["MalformedACLError", "<AccessControlPolicy>"],
])("%s: %s", (code, text) => {
  expect(codeOf(() => readAcl(text, "bob-id", accounts))).toBe(code);
});
