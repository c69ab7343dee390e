import { expect, test } from "vitest";
import { actionOf } from "../../../../gateway/s3/access/actions.ts";

test("to read a version by its id is another thing than to read the newest", () => {
  expect(actionOf("HeadObject")).toBe("s3:GetObject");
  expect(actionOf("HeadObject", "v1")).toBe("s3:GetObjectVersion");
  expect(actionOf("UploadPart", "v1")).toBe("s3:PutObject");
});
