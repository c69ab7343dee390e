/**
 * Stops the running operations of a user who loses access (invariant A18), and applies the user's
 * rate limits to them.
 *
 * The watch covers the user and its key or OIDC provider, but not the session, so signing out stops
 * no operation.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { pause } from "../../cluster/base/waiters.ts";
import { RateLimiter } from "../../cluster/net/rate-limiter.ts";
import type { UserDirectory } from "../../gateway/users/user-directory.ts";
import type { CallerAccount, RateLimitName } from "../core/context.ts";
import { findRevocation, roleOf, type SignIn } from "../s3/sign-ins.ts";

/** How long operations continue while a revocation could be missed. It outlasts an election. */
export const MAX_UNVERIFIED_MS = 10_000;
const POLL_MS = 1_000;

export interface CallerWatchOptions {
  readonly clock: Clock;
  readonly users: Pick<UserDirectory, "byId" | "staleSinceMs">;
  readonly listProviders: () => Promise<readonly { readonly name: string }[]>;
}

export class CallerWatch {
  readonly #options: CallerWatchOptions;
  readonly #rates: RateLimiter;
  /** One check for each running operation. */
  readonly #checks = new Set<() => void>();

  constructor(options: CallerWatchOptions) {
    this.#options = options;
    this.#rates = new RateLimiter(options.clock);
  }

  /**
   * Stops each operation whose caller has lost access. Call it after each update of the users,
   * because polling could miss a brief suspension.
   */
  checkAll(): void {
    for (const check of this.#checks) check();
  }

  accountOf(signIn: SignIn): CallerAccount {
    const { id } = signIn.user;
    const isLimited = roleOf(signIn) === "user";
    return {
      readUser: () => this.#options.users.byId(id),
      watch: (onRevoked) => this.#watch(signIn, onRevoked),
      charge: async (limit, amount, signal) => {
        if (isLimited) await this.#charge(id, limit, amount, signal);
      },
    };
  }

  /**
   * Calls `onRevoked` with DENIED if the caller has lost access, or with FAILED if that could not
   * be checked for MAX_UNVERIFIED_MS. It can be called before this method returns, and is called
   * again at each check. Returns the function that ends the watch.
   */
  #watch(signIn: SignIn, onRevoked: (error: OperationError) => void): () => void {
    const { clock, users, listProviders } = this.#options;
    const deny = (reason: string) => onRevoked(new OperationError("DENIED", reason));
    let providerUnverifiedSinceMs: number | undefined;
    const check = (): void => {
      const reason = findRevocation(signIn, users.byId(signIn.user.id));
      if (reason !== undefined) {
        deny(reason);
        return;
      }
      const nowMs = clock.nowMs();
      const usersUnverifiedMs = nowMs - (users.staleSinceMs ?? nowMs);
      const providerUnverifiedMs = nowMs - (providerUnverifiedSinceMs ?? nowMs);
      if (Math.max(usersUnverifiedMs, providerUnverifiedMs) >= MAX_UNVERIFIED_MS) {
        const problem = "Stopped, because the monitors cannot confirm your access. Try again.";
        onRevoked(new OperationError("FAILED", problem, { reason: "NoQuorum" }));
      }
    };
    const checkProvider = async (): Promise<void> => {
      providerUnverifiedSinceMs ??= clock.nowMs();
      // If the providers stay unreadable, `check` stops the operation.
      const providers = await listProviders().catch(() => undefined);
      if (providers === undefined) return;
      providerUnverifiedSinceMs = undefined;
      if (providers.every(({ name }) => name !== signIn.source))
        deny(`OIDC provider ${signIn.source} has been removed.`);
    };
    const poll = (): void => {
      timer = clock.after(POLL_MS, poll);
      check();
      if (signIn.method === "oidc") void checkProvider();
    };
    let timer = clock.after(POLL_MS, poll);
    this.#checks.add(check);
    check();
    return () => {
      timer.cancel();
      this.#checks.delete(check);
    };
  }

  /** Counts `amount` against the user's rate limit, if it has one, and waits out any debt. */
  async #charge(
    userId: string,
    limit: RateLimitName,
    amount: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, users } = this.#options;
    const readRate = () => users.byId(userId)?.rateLimit?.[limit];
    const rate = readRate();
    if (!rate) return;
    // The name of the token bucket includes the rate, so that changing the limit clears the debt.
    const bucket = `${rate} ${limit} ${userId}`;
    const dueMs = clock.nowMs() + this.#rates.spend(bucket, amount, rate);
    while (clock.nowMs() < dueMs && readRate() === rate) {
      await pause(clock, Math.min(POLL_MS, dueMs - clock.nowMs()), signal);
      // Refund the charge, because a stopped operation will not do the work.
      if (signal.aborted) this.#rates.spend(bucket, -amount, rate);
      signal.throwIfAborted();
    }
  }
}
