"""Runs a mock server, and measures what its process experiences: `gauge.py SERVER_SCRIPT ARGS..`.

This runs in the guest. Requests arrive on `gauge.sock` in the working directory, which no network fault affects. Each
is one JSON list with a name from `MEASUREMENTS` and its arguments.
"""

import contextlib
import json
import os
import runpy
import socket
import sys
import threading
import time

SOCKET_NAME = "gauge.sock"
SO_NO_CHECK = 11  # sends UDP without a checksum, so that the receiver's kernel delivers corrupt payloads
NUMBER_BYTES, NUMBER_COPIES = 4, 100
SINK = socket.create_server(("", 0), backlog=512)
ECHO = socket.socket(type=socket.SOCK_DGRAM)
echo_count = [0]


def describe():
    return {"tcp": SINK.getsockname()[1], "udp": ECHO.getsockname()[1], "echoed": echo_count[0]}


def time_connections(host, port, count, timeout_s, pause_s=0):
    """Return the milliseconds of each TCP handshake, or None for one that failed."""
    times = []
    for _ in range(count):
        with socket.socket() as connection:
            connection.settimeout(timeout_s)
            began = time.monotonic()
            has_failed = connection.connect_ex((host, port))
            times.append(None if has_failed else 1000 * (time.monotonic() - began))
        time.sleep(pause_s)
    return times


def count_echoes(host, port, count):
    """Send numbered datagrams to another gauge, and classify the replies."""
    replies = []
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.connect((host, port))
        for number in range(count):
            link.send(number.to_bytes(NUMBER_BYTES) * NUMBER_COPIES)
            link.settimeout(0.005 if number < count - 1 else 1)
            with contextlib.suppress(TimeoutError):
                while True:
                    replies.append(link.recv(2048))
    intact = [reply for reply in replies if reply == reply[:NUMBER_BYTES] * NUMBER_COPIES]
    return {
        "received": len(replies),
        "corrupted": len(replies) - len(intact),
        "duplicated": len(intact) - len(set(intact)),
        "reordered": sum(intact[index] < intact[index - 1] for index in range(1, len(intact))),
    }


def time_upload(host, port, size):
    with socket.create_connection((host, port), 60) as connection:
        began = time.monotonic()
        connection.sendall(bytes(size))
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
        return time.monotonic() - began


def can_resolve(name):
    with contextlib.suppress(OSError):
        return bool(socket.gethostbyname(name))
    return False


def measure_cpu_percent(seconds):
    began, used = time.monotonic(), time.process_time()
    while time.monotonic() - began < seconds:
        pass
    return 100 * (time.process_time() - used) / (time.monotonic() - began)


def time_synced_write(size):
    began = time.monotonic()
    with open("data/gauge.bin", "wb", buffering=0) as file:
        os.unlink(file.name)
        file.write(bytes(size))
        os.fsync(file)
    return time.monotonic() - began


def can_sync(timeout_s):
    is_synced = threading.Event()
    start_thread(lambda: (time_synced_write(1), is_synced.set()))
    return is_synced.wait(timeout_s)


def read_free_mb():
    disk = os.statvfs("data")
    return disk.f_bavail * disk.f_frsize >> 20


def allocate(megabytes):
    return len(b"x" * (megabytes << 20))


MEASUREMENTS = (
    describe, time_connections, count_echoes, time_upload, can_resolve, measure_cpu_percent, time_synced_write,
    can_sync, read_free_mb, allocate,
)  # fmt: skip


def answer_request(connection):
    name, *arguments = json.loads(connection.recv(4096))
    (measure,) = (each for each in MEASUREMENTS if each.__name__ == name)
    connection.sendall(json.dumps(measure(*arguments)).encode())


def discard_data(connection):
    connection.settimeout(5)
    with contextlib.suppress(OSError):
        while connection.recv(65536):
            pass


def serve(listener, handle):
    def handle_and_close(connection):
        with connection:
            handle(connection)

    while True:
        start_thread(handle_and_close, listener.accept()[0])


def echo_datagrams():
    while True:
        with contextlib.suppress(OSError):
            datagram, sender = ECHO.recvfrom(2048)
            echo_count[0] += 1
            ECHO.sendto(datagram, sender)


def start_thread(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


def main():
    ECHO.setsockopt(socket.SOL_SOCKET, SO_NO_CHECK, 1)
    ECHO.bind(("", 0))
    with contextlib.suppress(FileNotFoundError):
        os.unlink(SOCKET_NAME)
    start_thread(serve, socket.create_server(SOCKET_NAME, family=socket.AF_UNIX), answer_request)
    start_thread(serve, SINK, discard_data)
    start_thread(echo_datagrams)
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main()
