/** Invariant N18. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { open, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { completeSetup, readMarker, type SetupPlan } from "../../../agent/host/setup.ts";
import { readKeyFile, replaceKeyFile } from "../../../cluster/auth/key-file.ts";
import { SECRET_SIZE } from "../../../cluster/coordination/join-tokens.ts";
import { asUser, findOwner, isRoot } from "../../../cluster/kv/path-owner.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { PASSWD, SERVICE_UID } from "../../harness/service-user.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const [SERVICE, OPERATOR] = [SERVICE_UID, 12_345];
const SECRET = "s".repeat(SECRET_SIZE);
const REFUSED = { code: "CONFIG_INVALID" };

describe.runIf(isRoot())("root in another user's directory", () => {
  const top = useTemporaryDirectory(beforeEach);
  const at = (name: string) => join(top, name);

  function create(name: string, uid: number, text?: string): void {
    if (text === undefined) fs.mkdirSync(at(name), { mode: 0o770 });
    else fs.writeFileSync(at(name), text, { mode: 0o600 });
    fs.chownSync(at(name), uid, uid);
  }

  beforeEach(() => {
    fs.chmodSync(top, 0o755);
    create("host", SERVICE);
    create("etc", 0);
    fs.chmodSync(at("etc"), 0o770);
    create("etc/file", 0, SECRET);
    const read = fs.readFileSync;
    const spy = vi.spyOn(fs, "readFileSync");
    spy.mockImplementation((path, options) =>
      path === "/etc/passwd" ? PASSWD : read(path, options),
    );
    syncBuiltinESMExports();
    return () => {
      spy.mockRestore();
      syncBuiltinESMExports();
    };
  });

  test("keeps its own data on a volume of an unrelated system account", () => {
    create("apps", 568);
    create("apps/data", 0);
    expect(findOwner(at("apps/data/host.json"))).toBeUndefined();
  });

  test("attributes everything below a service's directory to it, but not below an operator's", () => {
    create("home", OPERATOR);
    create("home/own", OPERATOR);
    for (const name of ["home/root", "host/root"]) create(name, 0);
    fs.symlinkSync("host", at("link"));
    const ownersOf = (...names: string[]) => names.map((name) => findOwner(at(name))?.uid ?? 0);
    expect(ownersOf("host/root", "host/new", "link/new")).toEqual([SERVICE, SERVICE, SERVICE]);
    expect(ownersOf("home/own", "home/root", "home/new", "etc/file/x")).toEqual([
      OPERATOR,
      0,
      0,
      0,
    ]);
  });

  test("loses its access while it acts as the owner, and regains it after an error", async () => {
    const write = () => writeFile(at("etc/new"), "");
    await expect(asUser(findOwner(at("host")), write)).rejects.toMatchObject({ code: "EACCES" });
    await write();
    expect(fs.statSync(at("etc/new"))).toMatchObject({ uid: 0, gid: process.getgid?.() });
  });

  test("cannot be regained by a child process that keeps its effective user", () => {
    const script = `
      const { keepEffectiveUser } = await import(${JSON.stringify(compiledPath("cluster/kv/path-owner.js"))});
      process.setegid(${OPERATOR});
      process.seteuid(${OPERATOR});
      keepEffectiveUser();
      try { process.seteuid(0); } catch {}
      console.log(process.getuid(), process.geteuid(), process.getgid(), process.getegid());`;
    const output = execFileSync(process.execPath, ["--input-type=module", "--eval", script]);
    expect(String(output).split(" ").map(Number)).toEqual(Array(4).fill(OPERATOR));
  });

  test("reads neither its own files through a link, nor a FIFO", async () => {
    fs.symlinkSync("../etc", at("host/tls"));
    await expect(readKeyFile(at("host/tls/file"))).rejects.toMatchObject(REFUSED);
    await expect(readMarker(at("host"), at("host/tls/file"))).rejects.toMatchObject(REFUSED);
    execFileSync("mkfifo", ["-m600", at("host/fifo")]);
    await expect(readKeyFile(at("host/fifo"))).rejects.toMatchObject(REFUSED);
    create("host/key", 0, "restored by root");
    expect(await readKeyFile(at("host/key"))).toBe("restored by root");
  });

  test("renews a credential in its own directory, even if a link takes its place", async () => {
    create("host/d", SERVICE);
    create("host/d/file", SERVICE, SECRET);
    const handle = await open(top);
    await handle.close();
    const sync = vi.spyOn(Object.getPrototypeOf(handle), "sync").mockImplementationOnce(() => {
      fs.renameSync(at("host/d"), at("host/moved"));
      fs.symlinkSync("../etc", at("host/d"));
    });
    onTestFinished(() => sync.mockRestore());
    await replaceKeyFile(at("host/d/file"), "renewed", SECRET);
    expect(fs.readFileSync(at("host/moved/file"), "utf8")).toBe("renewed");
    expect(fs.statSync(at("host/moved/file")).uid).toBe(SERVICE);
    expect(fs.readFileSync(at("etc/file"), "utf8")).toBe(SECRET);
  });

  test("does not save a joining host's credentials through a link", async () => {
    fs.symlinkSync("../etc", at("host/tls"));
    const applicant = { hostSecret: new Uint8Array(SECRET_SIZE) };
    const plan = { directory: at("host"), marker: at("host/join.pending"), applicant } as SetupPlan;
    const setup = completeSetup(plan, async () => ({ authority: "certificate" }) as never);
    await expect(setup).rejects.toMatchObject({ cause: { code: "EACCES" } });
    expect(fs.readdirSync(at("etc"))).toEqual(["file"]);
  });
});
