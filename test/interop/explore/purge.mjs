/**
 * Deletes the objects of a user, and retries after an error.
 *
 * The bug: DeleteObjects reports the errors of single keys in a 200 response, which is not read.
 */
import { DeleteObjectsCommand, S3Client } from "@aws-sdk/client-s3";

const OBJECTS = [{ Key: "alice/mail" }, { Key: "alice/photo" }];
const ATTEMPTS = 3;
const IS_CORRECTED = process.argv.includes("--corrected");

const s3 = new S3Client();

async function purge() {
  const request = { Bucket: "data", Delete: { Objects: OBJECTS } };
  const { Errors = [] } = await s3.send(new DeleteObjectsCommand(request));
  if (IS_CORRECTED && Errors.length > 0) throw new Error(`cannot delete ${Errors[0].Key}`);
}

for (let attempt = 1; ; attempt++) {
  try {
    await purge();
    break;
  } catch (error) {
    if (attempt === ATTEMPTS) throw error;
  }
}
