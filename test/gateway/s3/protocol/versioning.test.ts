import { expect, test } from "vitest";
import { readVersioning, versioningXml } from "../../../../gateway/s3/protocol/versioning.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";
import { expectXml } from "./expect-xml.ts";

test("versioning is enabled, suspended or was never heard of", () => {
  for (const versioning of ["Enabled", "Suspended"] as const) {
    expect(readVersioning(writeXml(versioningXml(versioning)))).toBe(versioning);
  }
  expectXml(versioningXml(undefined), "<VersioningConfiguration xmlns></VersioningConfiguration>");
});

test.each([
  ["", "IllegalVersioningConfigurationException"],
  ["<Status>enabled</Status>", "IllegalVersioningConfigurationException"],
  ["<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>", "NotImplemented"],
  ["<Status>Enabled</Status><Other/>", "MalformedXML"],
])("%s is %s", (content, code) => {
  const body = `<VersioningConfiguration>${content}</VersioningConfiguration>`;
  expect(() => readVersioning(body)).toThrow(expect.objectContaining({ code }));
});
