/** Handlers for an object's ACL and tags, which can change without rewriting the object. */

import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { aclXml } from "../access/acl.ts";
import { effectiveAcl } from "../access/authorize.ts";
import { resolveAclUpdate } from "../access/requested-acl.ts";
import {
  MAX_OBJECT_TAGS,
  readTagging,
  storedTags,
  taggingXml,
  tagMap,
} from "../protocol/tagging.ts";
import { type ApiCall, type S3Response, xmlResponse } from "./call.ts";
import { type FoundObject, findObject, findTarget, versionHeader } from "./find-object.ts";
import { getAccessSettings, storedAcl } from "./stored-settings.ts";

export async function getObjectAcl(call: ApiCall): Promise<S3Response> {
  const { bucket, acl, version } = await findTarget(call);
  const xml = aclXml(effectiveAcl(acl, getAccessSettings(bucket)), call.gateway.users);
  return xmlResponse(xml, versionHeader(bucket, version));
}

export async function putObjectAcl(call: ApiCall): Promise<S3Response> {
  await findTarget(call);
  const request = {
    headers: call.headers,
    accounts: call.gateway.users,
    body: await call.readDocument(),
  };
  const headers = await updateVersion(call, ({ bucket, acl: current, tags }) => {
    const acl = resolveAclUpdate({ bucket: getAccessSettings(bucket), current, ...request });
    call.checkAclNotDenied(bucket, call.action, acl, { objectTags: () => tagMap(tags) });
    return { acl: encode(storedAcl, acl) };
  });
  return { status: 200, headers };
}

export async function getObjectTagging(call: ApiCall): Promise<S3Response> {
  const { bucket, tags, version } = await findTarget(call);
  return xmlResponse(taggingXml(tags), versionHeader(bucket, version));
}

/** Authorizes only after the body is read, because policy conditions can test the new tags. */
export async function putObjectTagging(call: ApiCall): Promise<S3Response> {
  await call.bucket();
  const tags = readTagging(await call.readDocument(), MAX_OBJECT_TAGS);
  call.addParameters({ tags });
  const headers = await updateVersion(call, () => ({ tags: encode(storedTags, tags) }));
  return { status: 200, headers };
}

export async function deleteObjectTagging(call: ApiCall): Promise<S3Response> {
  return {
    status: 204,
    headers: await updateVersion(call, () => ({ tags: encode(storedTags, []) })),
  };
}

/** Commits only if the version, ACL and tags used for authorization are unchanged. */
async function updateVersion(
  call: ApiCall,
  getChanges: (object: FoundObject) => { readonly acl?: Uint8Array; readonly tags?: Uint8Array },
) {
  const { key, versionId, action, gateway } = call;
  await call.bucket();
  return await gateway.objects.commit(call, async (bucket) => {
    const object = await findObject(call, { bucket, key, versionId }, action);
    const { version, details } = object;
    const input = { sequence: version.sequence, expected: details, ...getChanges(object) };
    const { acl = details.acl, tags = details.tags } = input;
    if (acl.length + tags.length > details.acl.length + details.tags.length)
      await gateway.quotas.checkIndexRoom(bucket, gateway.users.byId(bucket.owner));
    if (input.tags) await gateway.quotas.checkAllowance(gateway.users.byId(bucket.owner), bucket);
    await gateway.buckets.mutate(bucket, indexClass.amend, key, input, call);
    return versionHeader(bucket, version);
  });
}
