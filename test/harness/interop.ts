/**
 * Declares suites that need an external program. If the program is missing, the suite is skipped
 * with an installation hint, except in CI, where it fails.
 */
import { accessSync, constants } from "node:fs";
import { delimiter, isAbsolute, join } from "node:path";
import { describe, test } from "vitest";

/** An external program and the package that provides it. */
export type InteropTool = {
  /** A command in PATH, or the absolute path of a file that the package installs. */
  readonly command: string;
} & (
  | {
      /** Must also be listed in .ci/debian-packages. */
      readonly debianPackage: string;
    }
  | {
      /** Must also be installed by .ci/run. */
      readonly npmPackage: string;
    }
  | {
      /** Must also be installed by .ci/run. */
      readonly condaPackage: string;
    }
  | {
      /** A Debian kernel package, which .ci/run must unpack. */
      readonly guestKernelPackage: string;
    }
  | {
      /** The folder of a pom.xml, whose dependencies .ci/run must download. */
      readonly mavenProject: string;
    }
  | {
      /** The stage of .ci/run that builds the program. */
      readonly stage: string;
    }
);

export type Suite = (name: string, body: () => void) => void;

/** The search path and suite constructors; replaced in this module's tests. */
export interface Environment {
  readonly path: string;
  readonly isCi: boolean;
  readonly run: Suite;
  readonly skip: Suite;
  readonly fail: (name: string, reason: string) => void;
}

const { CI, KELP_CONDA_TOOLS = "/usr/local", PATH = "" } = process.env;

/** Returns the path of a program from conda-forge. */
export function condaToolPath(name: string): string {
  return join(KELP_CONDA_TOOLS, "bin", name);
}

const DEFAULT_ENVIRONMENT: Environment = {
  path: PATH,
  isCi: Boolean(CI),
  run: (name, body) => describe(name, body),
  skip: (name, body) => describe.skip(name, body),
  fail: (name, reason) =>
    test(name, () => {
      throw new Error(reason);
    }),
};

/** Returns a `describe` function for suites that need the tool. */
export function interopTool(
  tool: InteropTool,
  environment: Environment = DEFAULT_ENVIRONMENT,
): Suite {
  const { path, isCi, run, skip, fail } = environment;
  if (isInstalled(tool.command, path)) return run;
  const { command } = tool;
  const { install, ciEntry } = installHints(tool);
  if (isCi) return (name) => fail(name, `${command} is not installed; add ${ciEntry}`);
  return (name, body) => skip(`${name} (needs ${command}: ${install})`, body);
}

/** Returns the installation hint for developers and for CI. */
function installHints(tool: InteropTool): { readonly install: string; readonly ciEntry: string } {
  if ("npmPackage" in tool) {
    const { npmPackage } = tool;
    return {
      install: `npm install ${npmPackage} in the directory named by KELP_ZOOKEEPER_CLIENTS`,
      ciEntry: `${npmPackage} to the npm packages in .ci/install.sh`,
    };
  }
  if ("condaPackage" in tool) {
    const { condaPackage } = tool;
    return {
      install: `install conda-forge's ${condaPackage} in the prefix named by KELP_CONDA_TOOLS`,
      ciEntry: `${condaPackage} to the conda-forge packages in .ci/install.sh`,
    };
  }
  if ("guestKernelPackage" in tool) {
    const { guestKernelPackage } = tool;
    return {
      install: `unpack the kernel of ${guestKernelPackage} in the directory named by KELP_GUEST_KERNEL`,
      ciEntry: `the kernel of ${guestKernelPackage} to .ci/install.sh`,
    };
  }
  if ("mavenProject" in tool) {
    return {
      install: "run its stage with .ci/run",
      ciEntry: `${tool.mavenProject} to the Maven projects in .ci/install.sh`,
    };
  }
  if ("stage" in tool) {
    const { stage } = tool;
    return { install: `run .ci/run ${stage}`, ciEntry: `it to stage_${stage} in .ci/stages.sh` };
  }
  const { debianPackage } = tool;
  return {
    install: `apt-get install ${debianPackage}`,
    ciEntry: `${debianPackage} to .ci/debian-packages`,
  };
}

function isInstalled(command: string, path: string): boolean {
  if (isAbsolute(command)) return isAccessible(command, constants.R_OK);
  return path
    .split(delimiter)
    .some((folder) => folder !== "" && isAccessible(join(folder, command), constants.X_OK));
}

function isAccessible(file: string, mode: number): boolean {
  try {
    accessSync(file, mode);
    return true;
  } catch {
    return false;
  }
}
