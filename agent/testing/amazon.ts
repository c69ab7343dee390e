/**
 * Makes a test cluster as strict as Amazon S3. This layer only refuses requests and tightens
 * defaults. The gateway still authenticates and authorizes everything that is executed.
 */
import { encode } from "../../cluster/wire/codec.ts";
import {
  storedOwnership,
  storedPublicAccessBlock,
} from "../../gateway/s3/handlers/stored-settings.ts";
import { locationXml } from "../../gateway/s3/protocol/bucket-xml.ts";
import { isServiceError } from "../../gateway/service-error.ts";
import type { BucketSetting } from "../../gateway/store/bucket-record.ts";
import type { SwiftGateway } from "../../gateway/swift/gateway.ts";
import type { PresetBucket } from "../local/presets.ts";
import { findRefusal, readLocation, toRegion } from "./amazon-rules.ts";
import { type Exchange, holdReply, peekBody, type Reply, sendReply, xmlReply } from "./exchange.ts";
import { retryDespiteClients } from "./reset.ts";

const MAX_DOCUMENT_BYTES = 256 << 10;
const REGION_HEADER = "x-amz-bucket-region";
const INSPECTED_BODIES: readonly string[] = ["CreateBucket", "PutBucketPolicy"];

type Setting = readonly [BucketSetting, Uint8Array];

const ACLS_DISABLED: Setting = ["ownership", encode(storedOwnership, "BucketOwnerEnforced")];
const PUBLIC_ACCESS_BLOCKED: Setting = [
  "publicAccessBlock",
  encode(storedPublicAccessBlock, {
    blockPublicAcls: true,
    ignorePublicAcls: true,
    blockPublicPolicy: true,
    restrictPublicBuckets: true,
  }),
];

export class AmazonLayer {
  readonly #gateway: SwiftGateway;
  /** The region of each bucket that was created through this layer. Kelp itself stores none. */
  readonly #regions = new Map<string, string>();

  constructor(gateway: SwiftGateway) {
    this.#gateway = gateway;
    hideInvocationIds(gateway);
  }

  /** `serve` passes the request to the gateway. */
  async handle(exchange: Exchange, serve: () => void): Promise<void> {
    const { operation, bucket = "" } = exchange.route;
    const isInspected = INSPECTED_BODIES.includes(operation);
    const body = isInspected ? await peekBody(exchange, MAX_DOCUMENT_BYTES) : undefined;
    const refusal = this.findRefusal(exchange, body);
    if (refusal !== undefined) return sendReply(exchange, refusal);

    const bucketRegion = this.#regions.get(bucket);
    const onSuccess = (change: (reply: Reply) => Promise<Reply> | Reply): void =>
      holdReply(exchange, async (reply) => (reply.status < 300 ? await change(reply) : reply));
    if (operation === "CreateBucket" && !(await hasBucket(this.#gateway, bucket))) {
      onSuccess(async (reply) => {
        await this.#adopt(bucket, toRegion(readLocation(body) ?? this.#gateway.region));
        return reply;
      });
    } else if (operation === "DeleteBucket") {
      onSuccess((reply) => {
        this.#regions.delete(bucket);
        return reply;
      });
    } else if (operation === "GetBucketLocation" && bucketRegion !== undefined) {
      onSuccess(() => xmlReply(200, locationXml(bucketRegion)));
    } else if (operation === "HeadBucket" && bucketRegion !== undefined) {
      holdReply(exchange, async (reply) => withRegionHeader(reply, bucketRegion));
    }
    serve();
  }

  findRefusal({ request: { headers }, route }: Exchange, body: Buffer | undefined) {
    const bucketRegion = this.#regions.get(route.bucket ?? "");
    return findRefusal({ headers, route, body, bucketRegion });
  }

  /** Registers a preset bucket, and returns the settings to create it with. A policy stays public. */
  preparePreset({ name, policy }: PresetBucket): readonly Setting[] {
    this.#regions.set(name, this.#gateway.region);
    return policy === undefined ? [ACLS_DISABLED, PUBLIC_ACCESS_BLOCKED] : [ACLS_DISABLED];
  }

  /** Call when all buckets have been removed. */
  forgetBuckets(): void {
    this.#regions.clear();
  }

  /** Gives a bucket that a client has just created its region and Amazon's defaults. */
  async #adopt(name: string, region: string): Promise<void> {
    const { buckets } = this.#gateway;
    this.#regions.set(name, region);
    await retryDespiteClients(async () => {
      if (!(await hasBucket(this.#gateway, name))) return void this.#regions.delete(name);
      for (const [setting, value] of [ACLS_DISABLED, PUBLIC_ACCESS_BLOCKED]) {
        const bucket = await buckets.getCurrent({ tenant: "", name });
        if (!bucket.settings.has(setting)) await buckets.set(bucket, setting, value);
      }
    });
  }
}

export async function hasBucket({ buckets }: SwiftGateway, name: string): Promise<boolean> {
  try {
    await buckets.getCurrent({ tenant: "", name });
    return true;
  } catch (error) {
    if (isServiceError(error, "BUCKET_NOT_FOUND")) return false;
    throw error;
  }
}

/**
 * The gateway recognizes a retried conditional write by its invocation ID, whereas Amazon responds
 * with 412. The header is signed, so it can be removed only after the signature has been verified.
 */
function hideInvocationIds({ authenticator }: SwiftGateway): void {
  const authenticate = authenticator.authenticate.bind(authenticator);
  authenticator.authenticate = (request, context) => {
    const identity = authenticate(request, context);
    const { "amz-sdk-invocation-id": _, ...headers } = identity.headers;
    return { ...identity, headers };
  };
}

/** Amazon also sends the header with an error, from which anonymous clients learn the region. */
function withRegionHeader(reply: Reply, region: string): Reply {
  const index = reply.headers.indexOf(REGION_HEADER);
  const others = index < 0 ? reply.headers : reply.headers.toSpliced(index, 2);
  return { ...reply, headers: [...others, REGION_HEADER, region] };
}
