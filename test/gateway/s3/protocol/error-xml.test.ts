import { test } from "vitest";
import { errorXml } from "../../../../gateway/s3/protocol/error-xml.ts";
import { S3Error } from "../../../../gateway/s3/protocol/s3-error.ts";
import { expectXml } from "./expect-xml.ts";

test("an error says what, what about, and in which request", () => {
  const error = new S3Error("NoSuchKey", undefined, { details: { Key: "a<b" } });
  expectXml(
    errorXml(error, { requestId: "r", hostId: "h" }),
    `<Error>
       <Code>NoSuchKey</Code><Message>The specified key does not exist.</Message><Key>a&lt;b</Key>
       <RequestId>r</RequestId><HostId>h</HostId>
     </Error>`,
  );
});
