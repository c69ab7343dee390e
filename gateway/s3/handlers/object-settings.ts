/** What can be changed about an object without writing it anew: its access list and its tags. */
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { aclXml } from "../access/acl-xml.ts";
import { effectiveAcl } from "../access/authorize.ts";
import { changedAcl } from "../access/requested-acl.ts";
import { OBJECT_TAGS_MAX, readTagging, taggingXml, tagMap } from "../protocol/tagging.ts";
import { type Answer, document } from "./answer.ts";
import { factsOf, storedAcl, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { type FoundObject, findObject, versionHeader } from "./found-object.ts";

async function found(call: Call): Promise<FoundObject> {
  const { key, versionId, action } = call;
  return await findObject(call, { bucket: await call.bucket(), key, versionId }, action);
}

export async function getObjectAcl(call: Call): Promise<Answer> {
  const { bucket, acl, version } = await found(call);
  const shown = aclXml(effectiveAcl(acl, factsOf(bucket)), call.gateway.users);
  return document(shown, versionHeader(bucket, version));
}

export async function putObjectAcl(call: Call): Promise<Answer> {
  await found(call);
  const request = {
    headers: call.headers,
    accounts: call.gateway.users,
    body: await call.document(),
  };
  const headers = await amend(call, ({ bucket, acl }) => ({
    acl: encode(storedAcl, changedAcl({ bucket: factsOf(bucket), current: acl, ...request })),
  }));
  return { status: 200, headers };
}

export async function getObjectTagging(call: Call): Promise<Answer> {
  const { bucket, tags, version } = await found(call);
  return document(taggingXml(tags), versionHeader(bucket, version));
}

export async function putObjectTagging(call: Call): Promise<Answer> {
  await found(call);
  const tags = readTagging(await call.document(), OBJECT_TAGS_MAX);
  const headers = await amend(call, (object) => {
    // A policy may allow some tags only.
    call.authorize(object.bucket, call.action, {
      objectAcl: object.acl,
      objectTags: () => tagMap(object.tags),
      tags: tagMap(tags),
    });
    return { tags: encode(storedTags, tags) };
  });
  return { status: 200, headers };
}

export async function deleteObjectTagging(call: Call): Promise<Answer> {
  return { status: 204, headers: await amend(call, () => ({ tags: encode(storedTags, []) })) };
}

/** Commits only if the version, ACL and tags used for authorization are unchanged. */
function amend(
  call: Call,
  getChanges: (object: FoundObject) => { readonly acl?: Uint8Array; readonly tags?: Uint8Array },
) {
  const { key, versionId, action, gateway } = call;
  return call.commit(async (bucket) => {
    const object = await findObject(call, { bucket, key, versionId }, action);
    const { version, details } = object;
    const input = { sequence: version.sequence, expected: details, ...getChanges(object) };
    await gateway.buckets.mutate(bucket, indexClass.amend, key, input);
    return versionHeader(bucket, version);
  });
}
