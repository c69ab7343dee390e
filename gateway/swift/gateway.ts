/** The state that the Swift API adds to a gateway. */
import type { Generations } from "../../cluster/auth/secrets.ts";
import type { TextSeal } from "../../cluster/auth/text-seal.ts";
import type { ContainerAcls, Gateway } from "../s3/handlers/gateway.ts";
import { BucketCatalog } from "../store/bucket-catalog.ts";
import type { BucketsOptions } from "../store/buckets.ts";
import type { RootedPool } from "../store/roots.ts";
import { AccountStore } from "./account-store.ts";
import { withPublicContainerGrant } from "./container-acl.ts";
import { Keystone, type KeystoneOptions } from "./keystone.ts";
import { TempAuth } from "./temp-auth.ts";
import { TempUrlKeys } from "./temp-url-keys.ts";

export interface SwiftServices extends ContainerAcls, Pick<SwiftOptions, "isEnabled" | "audit"> {
  readonly accounts: AccountStore;
  readonly keys: TempUrlKeys;
  readonly tempAuth: TempAuth;
  readonly keystone: Keystone | undefined;
}

/** A gateway that serves Swift as well as S3. */
export interface SwiftGateway extends Gateway {
  readonly swift: SwiftServices;
}

export interface SwiftOptions {
  /** Returns the current value of the `swift` setting. */
  isEnabled(): boolean;
  readonly index: RootedPool;
  /** The first key signs TempAuth tokens, and any of them verifies one. */
  readonly secrets: Generations<Uint8Array>;
  /** Encrypts TempURL keys. */
  readonly seal: TextSeal;
  readonly audit?: BucketsOptions["audit"];
  readonly keystone?: Pick<KeystoneOptions, "config" | "fetch"> | undefined;
}

export function createSwiftServices(
  { users, clock }: Pick<Gateway, "users" | "clock">,
  { index, secrets, seal, keystone, isEnabled, audit }: SwiftOptions,
): SwiftServices {
  return {
    withPublicContainerGrant,
    isEnabled,
    accounts: new AccountStore(new BucketCatalog(index).ownerLists, clock),
    keys: new TempUrlKeys(seal, users),
    audit,
    tempAuth: new TempAuth(secrets, users),
    keystone: keystone && new Keystone({ ...keystone, users, clock }),
  };
}
