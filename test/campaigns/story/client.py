"""client.py s3|nfs|nbd|iscsi ARGUMENT...

Writes numbered blocks until the file "stop" exists, and then reads back the acknowledged ones.
Reads one of them before each write. PROTOCOL.acknowledged lists the blocks of an earlier run.
Prints "wrote" or "failed" for each write, and "verified" at the end.
"""

import hashlib
import itertools
import mmap
import os
import random
import socket
import sys
import threading
import time

PAUSE_SECONDS = 0.5


def content(number, size=4096):
    return hashlib.shake_128(b"%d" % number).digest(size)


def offset(number):
    """Spreads a volume's blocks over many objects."""
    return (number % 64 << 22) + number // 64 * 4096


class S3:
    """Has boto3's default timeouts and retries."""

    writers = 3

    def __init__(self):
        import boto3

        self.client = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])

    def body(self, number):
        return content(number, 1000 if number % 4 else 100_000)

    def write(self, number):
        self.client.put_object(Bucket="photos", Key=str(number), Body=self.body(number))

    def check(self, number):
        stored = self.client.get_object(Bucket="photos", Key=str(number))["Body"].read()
        return stored == self.body(number)


class Nfs:
    writers = 1

    def __init__(self, directory):
        self.directory = directory

    def write(self, number):
        with open(f"{self.directory}/{number}", "wb", buffering=0) as file:
            file.write(content(number))
            os.fsync(file)

    def check(self, number):
        with open(f"{self.directory}/{number}", "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return file.read() == content(number)


class Nbd:
    """Repeats a request on the next host if its connection fails."""

    writers = 1

    def __init__(self, certificates, *hosts):
        import nbd

        self.nbd = nbd
        self.certificates = certificates
        self.hosts = itertools.cycle(hosts)
        self.handle = None

    def connect(self):
        connection = socket.create_connection((next(self.hosts), 10809), timeout=2)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)
        handle = self.nbd.NBD()
        handle.set_tls(self.nbd.TLS_REQUIRE)
        handle.set_tls_certificates(self.certificates)
        handle.set_export_name("disk")
        handle.connect_socket(connection.detach())
        return handle

    def retry(self, request):
        for attempts_left in reversed(range(10)):
            try:
                self.handle = self.handle or self.connect()
                return request(self.handle)
            except (OSError, self.nbd.Error):
                self.handle = None
                if attempts_left == 0:
                    raise
                time.sleep(1)

    def write(self, number):
        flags = self.nbd.CMD_FLAG_FUA
        self.retry(lambda handle: handle.pwrite(content(number), offset(number), flags))

    def check(self, number):
        return self.retry(lambda handle: handle.pread(4096, offset(number))) == content(number)


class Iscsi:
    """Bypasses the page cache, and leaves all retries to the kernel."""

    writers = 1

    def __init__(self, path):
        self.device = os.open(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
        self.page = mmap.mmap(-1, 4096)

    def write(self, number):
        self.page[:] = content(number)
        os.pwrite(self.device, self.page, offset(number))

    def check(self, number):
        size = os.preadv(self.device, [self.page], offset(number))
        return self.page[:size] == content(number)


def report(line):
    os.write(1, f"{line}\n".encode())


def verify(client, number):
    if not client.check(number):
        report(f"failed {number}: the content differs")
        os._exit(1)


def write_until_stopped(client, numbers, acknowledged):
    while not os.path.exists("stop"):
        number = next(numbers)
        started = time.monotonic()
        try:
            if acknowledged:
                verify(client, random.choice(acknowledged))
            client.write(number)
            acknowledged.append(number)
            report(f"wrote {number} in {time.monotonic() - started:.1f}")
        except Exception as error:
            report(f"failed {number}: {error!r}")
        time.sleep(PAUSE_SECONDS * client.writers)


def main(protocol, *arguments):
    client = {"s3": S3, "nfs": Nfs, "nbd": Nbd, "iscsi": Iscsi}[protocol](*arguments)
    acknowledged = []
    if os.path.exists(f"{protocol}.acknowledged"):
        with open(f"{protocol}.acknowledged") as file:
            acknowledged = [int(line) for line in file]
    numbers = itertools.count(max(acknowledged, default=-1) + 1)
    work = {"target": write_until_stopped, "args": (client, numbers, acknowledged)}
    threads = [threading.Thread(**work) for _ in range(client.writers)]
    for thread in threads:
        thread.start()
        time.sleep(PAUSE_SECONDS)
    for thread in threads:
        thread.join()
    for number in acknowledged:
        verify(client, number)
    report(f"verified {len(acknowledged)}")


main(*sys.argv[1:])
