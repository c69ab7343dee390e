/** The version of a build, in real repositories and source archives. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { beforeEach, describe, expect, test } from "vitest";
import { interopTool } from "../harness/interop.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const cwd = useTemporaryDirectory(beforeEach);
const { PATH } = process.env;
const env = { PATH, TZ: "Asia/Tokyo", SOURCE: process.cwd(), NODE: process.execPath };
const shell = (script: string) =>
  `${execFileSync("sh", ["-ec", script], { cwd, env, stdio: "pipe" })}`.trim();

/** Commits on a day in January 2020, and returns the short hash. */
function commit(day: number): string {
  return shell(`git add .; export GIT_COMMITTER_DATE=2020-01-${day}T12:00:00Z
    git -c user.name=a -c user.email=a commit -qm a; git rev-parse --short=7 HEAD`);
}

function buildOn(day: number, folder = "."): string {
  const print = `(m) => console.log(m.deriveVersion(Date.UTC(2020, 0, ${day})))`;
  return shell(`"$NODE" -e 'import("./${folder}/deploy/build/version.mjs").then(${print})'`);
}

const unpack = (folder: string) => shell(`git archive --prefix=${folder}/ HEAD | tar -x`);
const edit = (folder = ".") => shell(`echo >> ${folder}/cli/main.ts`);

// In a source archive, the stamp has lost its placeholders.
const withGit = existsSync(".git")
  ? interopTool({ command: "git", debianPackage: "git" })
  : describe.skip;

withGit("the version", () => {
  let hash: string;
  beforeEach(() => {
    shell(`git init -q; mkdir deploy cli; touch cli/main.ts
      cp -R "$SOURCE/deploy/build" deploy; cp "$SOURCE/.gitattributes" "$SOURCE/tsconfig.json" .
      echo '{ "version": "1.2.9" }' > package.json`);
    hash = commit(10);
  });

  test("rises with every patch, commit and tag", () => {
    const versions = [buildOn(11)];
    edit();
    versions.push(buildOn(1), buildOn(12), buildOn(13));
    const tagged = commit(14);
    versions.push(buildOn(15));
    shell("git tag v1.2.9; touch untracked");
    versions.push(buildOn(16));
    edit();
    versions.push(buildOn(17));
    const fixed = commit(18);
    versions.push(buildOn(19));
    shell(`echo '{ "version": "1.3.0" }' > package.json`);
    const raised = commit(20);
    versions.push(buildOn(21));
    expect(versions).toEqual([
      `1.2.9-dev.20200110120000.g${hash}`,
      `1.2.9-dev.20200110120000.g${hash}.dirty`,
      `1.2.9-dev.20200112000000.g${hash}.dirty`,
      `1.2.9-dev.20200113000000.g${hash}.dirty`,
      `1.2.9-dev.20200114120000.g${tagged}`,
      "1.2.9",
      `1.2.10-dev.20200117000000.g${tagged}.dirty`,
      `1.2.10-dev.20200118120000.g${fixed}`,
      `1.3.0-dev.20200120120000.g${raised}`,
    ]);
    if (!existsSync("/usr/bin/dpkg")) return;
    const debian = ["0.1.0", ...versions.map((version) => version.replace("-", "~"))];
    for (const index of versions.keys())
      shell(`dpkg --compare-versions ${debian[index]} lt ${debian[index + 1]}`);
  });

  test("ignores the tags of other versions", () => {
    shell("git -c user.name=a -c user.email=a tag -m a v1.2.9-rc.1");
    expect(buildOn(11)).toBe(`1.2.9-dev.20200110120000.g${hash}`);
    shell("git tag v1.2.9");
    expect(buildOn(11)).toBe("1.2.9");
    edit();
    const next = commit(12);
    shell("git tag v2.0.0");
    expect(buildOn(13)).toBe(`1.2.10-dev.20200112120000.g${next}`);
  });

  test("is dirty if Git cannot check for changes", () => {
    shell("git tag v1.2.9; echo corrupt > .git/index");
    expect(buildOn(11)).toBe(`1.2.10-dev.20200111000000.g${hash}.dirty`);
  });

  test("of an archive is that of its commit, until it is edited", () => {
    unpack("before");
    shell("git tag v1.2.9");
    unpack("tagged");
    shell("cp -R tagged copy");
    expect(buildOn(11, "before")).toBe(`1.2.9-dev.20200110120000.g${hash}`);
    expect([buildOn(11, "tagged"), buildOn(11, "copy")]).toEqual(["1.2.9", "1.2.9"]);
    edit("tagged");
    expect(buildOn(11, "tagged")).toBe(`1.2.10-dev.20200111000000.g${hash}.dirty`);
  });

  test("of a plain copy ignores the enclosing repository", () => {
    shell("git tag v1.2.9; mkdir copy; cp -R deploy *.json copy");
    expect(buildOn(11, "copy")).toBe("1.2.9-dev.20200111000000.unknown");
  });
});
