/** libiscsi's conformance suite and tools against a server in this process. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { interopTool } from "../../harness/interop.ts";
import type { Account } from "./iscsi-client.ts";
import { OTHER_HOST, startTarget } from "./server-fixture.ts";

const withLibiscsi = interopTool({ command: "iscsi-test-cu", debianPackage: "libiscsi-bin" });

const READ = "Simple BeyondEol ZeroBlocks ReadProtect DpoFua";
const WRITE = "Simple BeyondEol ZeroBlocks WriteProtect DpoFua";
const WRITE_SAME =
  "Simple BeyondEol WriteProtect Unmap UnmapUnaligned UnmapUntilEnd UnmapVPD Check InvalidDataOutSize";
/** The tests that pass without being skipped. docs/reference/block-protocols.md explains the others. */
const PASSING = {
  GetLBAStatus: "Simple BeyondEol",
  Inquiry: "Standard AllocLength EVPD BlockLimits MandatoryVPDSBC SupportedVPD VersionDescriptors",
  Mandatory: "MandatorySBC",
  ModeSense6: "AllPages Control Control-D_SENSE Residuals",
  Read6: "Simple BeyondEol",
  Read10: `${READ} Async`,
  Read12: READ,
  Read16: READ,
  ReadCapacity10: "Simple",
  ReadCapacity16: "Simple Alloclen PI Support",
  ReportSupportedOpcodes: "Simple RCTD SERVACTV",
  TestUnitReady: "Simple",
  Unmap: "Simple VPD ZeroBlocks",
  Write10: `${WRITE} Async`,
  Write12: WRITE,
  Write16: WRITE,
  WriteSame10: WRITE_SAME,
  WriteSame16: WRITE_SAME,
  iSCSIcmdsn: "iSCSICmdSnTooHigh iSCSICmdSnTooLow",
  iSCSIResiduals:
    "Read10Invalid Read10Residuals Read12Residuals Read16Residuals Write10Residuals Write12Residuals Write16Residuals",
  iSCSITMF: "AbortTaskSimpleAsync",
};

async function run(command: string, { username, secret }: Account, ...args: string[]) {
  const env = { ...process.env, LIBISCSI_CHAP_USERNAME: username, LIBISCSI_CHAP_PASSWORD: secret };
  return (
    await promisify(execFile)(command, ["-i", username, ...args], { env, maxBuffer: 64 << 20 })
  ).stdout;
}

withLibiscsi("libiscsi", () => {
  test.each(Object.entries(PASSING))("passes the suite %s", async (suite, list) => {
    const { account, portal } = await startTarget();
    const names = list.split(" ").map((name) => `ALL.${suite}.${name}`);
    const url = `iscsi://${portal}/${account.target}/0`;
    const output = await run("iscsi-test-cu", account, "-d", "-V", "-t", names.join(), url);
    // A skipped test also ends with "passed".
    const verdicts = output
      .split("  Test: ")
      .slice(1)
      .map((text) => /\[SKIPPED\].*|^FAILED|^passed/m.exec(text)?.[0]);
    expect(verdicts).toEqual(names.map(() => "passed"));
  });

  test("cannot write with a read-only grant, and agrees on header digests", async () => {
    const { grant, portal } = await startTarget();
    const account = await grant(OTHER_HOST, "read");
    const url = `iscsi://${portal}/${account.target}/0?header_digest=crc32c`;
    const output = await run("iscsi-test-cu", account, "-d", "-t", "ALL.ReadOnly", url);
    expect(output).toMatch(/tests +1 +1 +1 +0/);
    expect(output).not.toContain("not write-protected");
  });

  test("discovers the target and its LUN", async () => {
    const { account, portal } = await startTarget();
    const output = await run("iscsi-ls", account, "-s", `iscsi://${portal}`);
    expect(output).toContain(`Target:${account.target} Portal:${portal}`);
    expect(output).toMatch(/Lun:0 +Type:DIRECT_ACCESS/);
  });
});
