/** Collects the warnings of one restore, and asks the user to confirm them. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import { isUnseenAccessWarning } from "../history/access-warnings.ts";

/** The parts of a restore request that accept warnings. */
interface Consent {
  readonly isDryRun: boolean;
  readonly confirm?: boolean | undefined;
  /** The question to which `confirm` is the answer. Undefined if it was given in advance. */
  readonly shownWarnings?: string | undefined;
}

/**
 * To ask is to fail with UNCONFIRMED, after which the caller repeats the restore with `confirm`.
 * That answer also accepts warnings that the first attempt did not reach, except those about access.
 */
export class RestoreWarnings {
  readonly #warnings = new Set<string>();
  readonly #consent: Consent;

  constructor(consent: Consent) {
    this.#consent = consent;
  }

  add(...warnings: string[]): void {
    for (const warning of warnings) this.#warnings.add(warning);
  }

  list(): string[] {
    return [...this.#warnings];
  }

  /** Whether the user has yet to accept the warnings so far. A dry run only reports them. */
  get mustAsk(): boolean {
    const { isDryRun, confirm, shownWarnings } = this.#consent;
    if (isDryRun || this.#warnings.size === 0) return false;
    if (!confirm) return true;
    return this.list().some((each) => isUnseenAccessWarning(each, shownWarnings));
  }

  /** Adds `warnings`. Then throws UNCONFIRMED with all warnings so far, if the user must be asked. */
  readonly confirm = (...warnings: string[]): void => {
    this.add(...warnings);
    if (this.mustAsk) throw new OperationError("UNCONFIRMED", this.list().join("\n  "));
  };
}
