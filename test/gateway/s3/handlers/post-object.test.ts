import { expect, test } from "vitest";
import { startBucket } from "./gateway-fixture.ts";

const BOUNDARY = "------limit";
const FORM = { "content-type": `multipart/form-data; boundary=${BOUNDARY}` };
const FILENAME = "$\u007bfilename}";

/** Builds a form as a browser does, with the file as the last field. */
function formOf(
  fields: Readonly<Record<string, string>>,
  file: string,
  filename = "a b.txt",
): string {
  const parts = Object.entries(fields).map(
    ([name, value]) => `Content-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
  );
  const head = `Content-Disposition: form-data; name="file"; filename="${filename}"\r\n\r\n`;
  return [...parts, `${head}${file}\r\n`, "--"]
    .map((part) => `--${BOUNDARY}\r\n${part}`)
    .join("")
    .replace(`${BOUNDARY}\r\n--`, `${BOUNDARY}--`);
}

async function startOpen() {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
  return { alice, anonymous: fixture.caller("") };
}

test("stores the file with the metadata in the form fields", async () => {
  const { alice, anonymous } = await startOpen();
  const fields = {
    key: `up/${FILENAME}`,
    acl: "public-read",
    "Content-Type": "text/x",
    "x-amz-meta-color": "red",
    tagging: "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
  };
  const posted = await anonymous.post("/bucket", formOf(fields, "text"), FORM);
  expect([posted.outcome, posted.text]).toEqual(["204", ""]);
  const path = "/bucket/up/a%20b.txt";
  expect(posted.headers).toMatchObject({ location: `http://s3.test${path}` });
  const found = await alice.get(path);
  expect([found.text, found.headers["content-type"]]).toEqual(["text", "text/x"]);
  expect(found.headers).toMatchObject({ "x-amz-meta-color": "red", "x-amz-tagging-count": "1" });
});

test("substitutes the file name into the key, if there is one", async () => {
  const { alice, anonymous } = await startOpen();
  for (const filename of ["$&", ""]) {
    await anonymous.post("/bucket", formOf({ key: `up/${FILENAME}` }, "text", filename), FORM);
  }
  expect((await alice.get("/bucket")).all("Key")).toEqual(["up/$&amp;", `up/${FILENAME}`]);
});

test("honors success_action_status and success_action_redirect", async () => {
  const { anonymous } = await startOpen();
  const created = { key: "a", success_action_status: "201" };
  const response = await anonymous.post("/bucket", formOf(created, "x"), FORM);
  expect([response.status, response.one("Key"), response.one("ETag")]).toEqual([
    201,
    "a",
    response.etag,
  ]);
  const redirect = { key: "a", success_action_redirect: "http://web.test/done?x=1" };
  const redirected = await anonymous.post("/bucket", formOf(redirect, "x"), FORM);
  expect(redirected.status).toBe(303);
  const etag = encodeURIComponent(response.etag);
  expect(redirected.headers).toMatchObject({
    location: `http://web.test/done?x=1&bucket=bucket&key=a&etag=${etag}`,
  });
});

test("rejects a form without a key, a file or write permission", async () => {
  const { alice, anonymous } = await startOpen();
  const send = (form: string) => anonymous.post("/bucket", form, FORM);
  expect((await send(formOf({}, "x"))).outcome).toBe("400 InvalidArgument");
  expect((await send(formOf({ key: "a" }, "x").replace('"file"', '"other"'))).status).toBe(400);
  expect((await send("text")).outcome).toBe("400 MalformedPOSTRequest");
  await alice.put("/bucket?acl", "", { "x-amz-acl": "private" });
  const closed = formOf({ key: "b" }, "x");
  expect((await alice.get("/bucket/b")).outcome).toBe("404 NoSuchKey");
  expect((await send(closed)).outcome).toBe("403 AccessDenied");
});

test("aws:Referer comes from the header and not from a form field", async () => {
  const { alice, anonymous } = await startOpen();
  const Condition = { StringNotLike: { "aws:Referer": "https://web.test/*" } };
  const [Action, Resource] = ["s3:PutObject", "arn:aws:s3:::bucket/*"];
  const Statement = { Effect: "Deny", Principal: "*", Action, Resource, Condition };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement });
  expect((await alice.put("/bucket?policy", policy)).outcome).toBe("204");
  const referer = "https://web.test/form";
  const sent = await anonymous.post("/bucket", formOf({ key: "a" }, "x"), { ...FORM, referer });
  const claimed = await anonymous.post("/bucket", formOf({ key: "a", referer }, "x"), FORM);
  expect([sent.outcome, claimed.outcome]).toEqual(["204", "403 AccessDenied"]);
});

test("a form that is cut off at any byte of its file or fields stores nothing", async () => {
  const { alice, anonymous } = await startOpen();
  const form = formOf({ key: "key" }, "the whole file");
  for (let length = 0; length < form.lastIndexOf(BOUNDARY) + BOUNDARY.length; length++) {
    const truncated = form.slice(0, length);
    expect([length, (await anonymous.post("/bucket", truncated, FORM)).status]).toEqual([
      length,
      400,
    ]);
    expect([400, 404]).toContain((await anonymous.post("/missing", truncated, FORM)).status);
  }
  expect((await alice.get("/bucket/key")).status).toBe(404);
});

test("rejects a field without a name", async () => {
  const header = "Content-Disposition: form-data";
  const { anonymous } = await startOpen();
  const form = `--${BOUNDARY}\r\n${header}\r\n\r\nx\r\n${formOf({ key: "key" }, "text")}`;
  expect((await anonymous.post("/bucket", form, FORM)).outcome).toBe("400 MalformedPOSTRequest");
});

test.each([
  ["x-amz-meta-a b", "value"],
  ["x-amz-meta-\u20ac", "value"],
  ["x-amz-meta-a", "one\ntwo"],
  ["content-type", "text/\0"],
])("rejects the field %j = %j, which GET could not return as a header", async (name, value) => {
  const { alice, anonymous } = await startOpen();
  const form = formOf({ key: "key", [name]: value }, "text");
  expect((await anonymous.post("/bucket", form, FORM)).outcome).toBe("400 InvalidArgument");
  expect((await alice.get("/bucket/key")).status).toBe(404);
});

test("percent-encodes a redirect that is not a valid header value", async () => {
  const { anonymous } = await startOpen();
  const form = formOf({ key: "key", redirect: "http://web.test/\u20ac\n" }, "text");
  const { location } = (await anonymous.post("/bucket", form, FORM)).headers;
  expect(location).toContain("http://web.test/%E2%82%AC%0A?bucket=bucket");
});
