"""
Usage: sqlite-writer.py DATABASE

Appends numbered rows until ./stop exists, and prints the number of each committed row. Two writers
that held the lock together would print the same number. Any error but a busy lock is fatal.
"""
import os
import random
import sqlite3
import sys
import time

database = sqlite3.connect(sys.argv[1], timeout=200, isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS log (number INTEGER PRIMARY KEY, data BLOB UNIQUE)")
while not os.path.exists("stop"):
    database.execute("BEGIN IMMEDIATE")
    number = database.execute("INSERT INTO log (data) VALUES (randomblob(3000))").lastrowid
    database.execute("COMMIT")
    print(number, flush=True)
    # SQLite polls for locks, so a writer that never paused would starve the other.
    time.sleep(random.uniform(0, 0.2))

[[integrity]] = database.execute("PRAGMA integrity_check")
[[count]] = database.execute("SELECT count(*) FROM log")
print(f"integrity {integrity}, {count} rows")
