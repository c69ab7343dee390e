/**
 * Selects the release of Cinder, os-brick, Glance and Tempest. The default is Debian's. KELP_OPENSTACK_VENV
 * names a virtual environment with another release, as in `.ci/run cinder`. Keystone is always Debian's.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import type { InteropTool } from "../../harness/interop.ts";
import { PYTHON, pythonPackage } from "./keystone.ts";

const { KELP_OPENSTACK_VENV } = process.env;

export const IS_RECENT_RELEASE = Boolean(KELP_OPENSTACK_VENV);
export const RELEASE_PYTHON = KELP_OPENSTACK_VENV
  ? join(KELP_OPENSTACK_VENV, "bin/python")
  : PYTHON;

/** Describes a module of the selected release. A virtual environment must have every module. */
export function releasePackage(name: string): InteropTool {
  return pythonPackage(KELP_OPENSTACK_VENV ? "keystone" : name);
}

/** Returns the major and minor version, such as "21.3". */
export function readCinderVersion(): string {
  const script = "from importlib.metadata import version; print(version('cinder'))";
  const version = execFileSync(RELEASE_PYTHON, ["-c", script], { encoding: "utf8" });
  return version.split(".", 2).join(".");
}
