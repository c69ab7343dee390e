/** The handler of each implemented operation. For the others, see protocol/unimplemented.ts. */
import type { Operation } from "../protocol/route.ts";
import {
  createBucket,
  deleteBucket,
  getBucketLocation,
  getBucketVersioning,
  getUsage,
  headBucket,
  listBuckets,
  putBucketVersioning,
} from "./bucket-operations.ts";
import {
  deleteBucketReplication,
  getBucketReplication,
  putBucketReplication,
} from "./bucket-replication.ts";
import {
  bucketCors,
  bucketEncryption,
  bucketLifecycle,
  bucketObjectLock,
  bucketOwnership,
  bucketPolicy,
  bucketTagging,
  bucketWebsite,
  getBucketAcl,
  getBucketNotification,
  getBucketPolicyStatus,
  publicAccessBlock,
  putBucketAcl,
  putBucketNotification,
} from "./bucket-settings.ts";
import type { ApiCall, S3Response } from "./call.ts";
import { copyObject } from "./copy-object.ts";
import { deleteObject, deleteObjects } from "./delete-object.ts";
import { getObject, getObjectAttributes, headObject } from "./get-object.ts";
import { listObjects, listObjectVersions } from "./list-objects.ts";
import {
  abortMultipartUpload,
  completeMultipartUpload,
  createMultipartUpload,
  listMultipartUploads,
  listParts,
  uploadPart,
  uploadPartCopy,
} from "./multipart.ts";
import {
  getObjectLegalHold,
  getObjectRetention,
  putObjectLegalHold,
  putObjectRetention,
} from "./object-lock.ts";
import {
  deleteObjectTagging,
  getObjectAcl,
  getObjectTagging,
  putObjectAcl,
  putObjectTagging,
} from "./object-settings.ts";
import { postObject } from "./post-object.ts";
import { putObject } from "./put-object.ts";
import { openReplica, putReplica } from "./replica.ts";

export const HANDLERS: Partial<Record<Operation, (call: ApiCall) => Promise<S3Response>>> = {
  ListBuckets: listBuckets,
  GetUsage: getUsage,
  CreateBucket: createBucket,
  HeadBucket: headBucket,
  DeleteBucket: deleteBucket,
  GetBucketLocation: getBucketLocation,
  GetBucketVersioning: getBucketVersioning,
  PutBucketVersioning: putBucketVersioning,

  GetBucketAcl: getBucketAcl,
  PutBucketAcl: putBucketAcl,
  GetBucketCors: bucketCors.get,
  PutBucketCors: bucketCors.put,
  DeleteBucketCors: bucketCors.remove,
  GetBucketEncryption: bucketEncryption.get,
  PutBucketEncryption: bucketEncryption.put,
  DeleteBucketEncryption: bucketEncryption.remove,
  GetBucketLifecycleConfiguration: bucketLifecycle.get,
  PutBucketLifecycleConfiguration: bucketLifecycle.put,
  DeleteBucketLifecycle: bucketLifecycle.remove,
  GetBucketNotificationConfiguration: getBucketNotification,
  PutBucketNotificationConfiguration: putBucketNotification,
  GetBucketOwnershipControls: bucketOwnership.get,
  PutBucketOwnershipControls: bucketOwnership.put,
  DeleteBucketOwnershipControls: bucketOwnership.remove,
  GetBucketPolicy: bucketPolicy.get,
  PutBucketPolicy: bucketPolicy.put,
  DeleteBucketPolicy: bucketPolicy.remove,
  GetBucketPolicyStatus: getBucketPolicyStatus,
  GetBucketReplication: getBucketReplication,
  PutBucketReplication: putBucketReplication,
  DeleteBucketReplication: deleteBucketReplication,
  GetBucketTagging: bucketTagging.get,
  PutBucketTagging: bucketTagging.put,
  DeleteBucketTagging: bucketTagging.remove,
  GetPublicAccessBlock: publicAccessBlock.get,
  PutPublicAccessBlock: publicAccessBlock.put,
  DeletePublicAccessBlock: publicAccessBlock.remove,
  GetObjectLockConfiguration: bucketObjectLock.get,
  PutObjectLockConfiguration: bucketObjectLock.put,
  GetBucketWebsite: bucketWebsite.get,
  PutBucketWebsite: bucketWebsite.put,
  DeleteBucketWebsite: bucketWebsite.remove,

  ListObjects: listObjects,
  ListObjectsV2: listObjects,
  ListObjectVersions: listObjectVersions,

  GetObject: getObject,
  HeadObject: headObject,
  GetObjectAttributes: getObjectAttributes,
  PutObject: putObject,
  PostObject: postObject,
  CopyObject: copyObject,
  DeleteObject: deleteObject,
  DeleteObjects: deleteObjects,
  GetObjectAcl: getObjectAcl,
  PutObjectAcl: putObjectAcl,
  GetObjectTagging: getObjectTagging,
  PutObjectTagging: putObjectTagging,
  DeleteObjectTagging: deleteObjectTagging,
  GetObjectRetention: getObjectRetention,
  PutObjectRetention: putObjectRetention,
  GetObjectLegalHold: getObjectLegalHold,
  PutObjectLegalHold: putObjectLegalHold,

  CreateMultipartUpload: createMultipartUpload,
  UploadPart: uploadPart,
  UploadPartCopy: uploadPartCopy,
  ListParts: listParts,
  ListMultipartUploads: listMultipartUploads,
  CompleteMultipartUpload: completeMultipartUpload,
  AbortMultipartUpload: abortMultipartUpload,

  OpenReplica: openReplica,
  PutReplica: putReplica,
};
