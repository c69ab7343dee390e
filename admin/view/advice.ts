/**
 * The next steps and commands of the incidents that need other advice than that of their health
 * check. A test runs each of these commands (invariant C34).
 */

export interface Advice {
  readonly nextStep: string;
  readonly command?: string | undefined;
}

const replaceDisk = (nextStep: string) => ({ nextStep, command: "kelp disk replace SUBJECT" });
const REMOVE_OTHER_FILES = "Delete or move the other files, but nothing in Kelp's directories.";

/** `advise` replaces SUBJECT. The operator replaces the other words in capitals. */
export const ADVICE = {
  diskFailed: replaceDisk("Replace the disk. This command guides you through it."),
  diskUnmounted: replaceDisk(
    'Mount the disk. If it has moved or stays locked, run "kelp disk add HOST:PATH" with its device or new place. If you have mounted a new one, run this.',
  ),
  diskFailing: replaceDisk("Replace the disk while it still works."),
  diskSlow: replaceDisk("Check the disk's cables. If it stays slow, replace it."),
  osdDown: {
    nextStep: 'Start it, or retire it with "kelp disk rm osd.SUBJECT".',
    command: "kelp osd start SUBJECT",
  },
  unmanagedOsdDown: replaceDisk(
    "Start its pod or process. If its log says STORE_FAILED, replace the disk.",
  ),
  osdRebuilt: {
    nextStep: 'If it is down on purpose, "kelp osd out SUBJECT" dismisses this incident.',
  },
  maintenance: {
    nextStep: "When the work is done and the host is running, end the maintenance.",
    command: "kelp host maintenance exit SUBJECT",
  },
  capacity: {
    nextStep:
      'Add a disk to each full host, or delete data and run "kelp gateway gc --now". "kelp bucket lifecycle BUCKET --version-days 1" permanently deletes old versions, hourly.',
    command: "kelp disk add HOST:PATH",
  },
  otherFiles: {
    nextStep: `${REMOVE_OTHER_FILES} If they have to stay, add a disk to the host of osd.SUBJECT, and then run "kelp osd out SUBJECT".`,
  },
  localOtherFiles: { nextStep: REMOVE_OTHER_FILES },
  quorum: {
    nextStep: "Start the hosts that are down, or repair their network. Do not restart the others.",
    command: "kelp monitor ls",
  },
} as const satisfies Record<string, Advice>;

export type AdviceKind = keyof typeof ADVICE;

/** Returns the advice of `kind`, with SUBJECT replaced. It does not quote `subject` for a shell. */
export function advise(kind: AdviceKind, subject: string | number): Advice {
  const { nextStep, command }: Advice = ADVICE[kind];
  // A replacer function keeps `$` patterns in the subject from being expanded.
  const fill = (text: string) => text.replaceAll("SUBJECT", () => `${subject}`);
  return { nextStep: fill(nextStep), command: command && fill(command) };
}
