"""boto3 scenario. The test prepends the snippet from docs/how-to/s3-clients.md, which defines `session`, `path_style` and `s3`."""

from pathlib import Path
from urllib.request import Request, urlopen

big = Path("big").read_bytes()
name = "naïve + 100%"


def send_and_fetch(client, bucket):
    client.create_bucket(Bucket=bucket)
    client.put_object(Bucket=bucket, Key="big", Body=big)
    assert client.get_object(Bucket=bucket, Key="big")["Body"].read() == big
    typed = {"Bucket": bucket, "Key": name, "ContentType": "text/plain"}
    link = client.generate_presigned_url("put_object", Params=typed)
    request = Request(link, b"hello", {"Content-Type": "text/plain"}, method="PUT")
    assert urlopen(request).status == 200
    link = client.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": name})
    assert urlopen(link).read() == b"hello"


send_and_fetch(s3, "boto3")
s3.upload_file("big", "boto3", "parts")
assert s3.head_object(Bucket="boto3", Key="parts")["ETag"].endswith('-3"')
s3.download_file("boto3", "parts", "back")
assert Path("back").read_bytes() == big
keys = [each["Key"] for each in s3.list_objects_v2(Bucket="boto3")["Contents"]]
assert keys == ["big", name, "parts"], keys
s3.delete_objects(Bucket="boto3", Delete={"Objects": [{"Key": key} for key in keys]})
s3.delete_bucket(Bucket="boto3")

# No subresources such as multipart uploads: Debian 12's botocore signs them incorrectly with version 2.
version_2 = path_style.merge(Config(signature_version="s3"))
send_and_fetch(session.client("s3", endpoint_url=s3.meta.endpoint_url, config=version_2), "boto3-v2")

sts = session.client("sts", endpoint_url=s3.meta.endpoint_url)
assert sts.get_caller_identity()["Arn"] == "arn:aws:iam:::user/alice"
issued = sts.get_session_token()["Credentials"]
temporary = boto3.Session(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"], "us-east-1")
for version in ["s3", "s3v4"]:
    config = path_style.merge(Config(signature_version=version))
    send_and_fetch(temporary.client("s3", endpoint_url=s3.meta.endpoint_url, config=config), f"boto3-sts-{version}")
try:
    sts.assume_role(RoleArn="arn:aws:iam:::role/other", RoleSessionName="test")
    raise AssertionError("assumed another user's role")
except sts.exceptions.ClientError as error:
    assert error.response["Error"]["Code"] == "AccessDenied", error
