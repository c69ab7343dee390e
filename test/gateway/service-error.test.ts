import { expect, test, vi } from "vitest";
import { S3Error } from "../../gateway/s3/s3-error.ts";
import { MAX_COMMIT_ATTEMPTS, retryOnConflict, ServiceError } from "../../gateway/service-error.ts";

test.each([
  [
    "gives up on a persistent conflict",
    new ServiceError("CONFLICT", "changed"),
    MAX_COMMIT_ATTEMPTS,
  ],
  ["does not retry other errors", new S3Error("OperationAborted"), 1],
])("%s", async (_, error, attempts) => {
  const attempt = vi.fn(() => Promise.reject(error));
  await expect(retryOnConflict(attempt)).rejects.toBe(error);
  expect(attempt).toHaveBeenCalledTimes(attempts);
});
