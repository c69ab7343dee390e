"""Serves the Placement API, in which Nova's scheduler finds compute hosts.

Usage: OS_PLACEMENT_CONFIG_DIR=DIRECTORY placement-server.py ADDRESS
"""
import sys
from wsgiref.simple_server import make_server

from placement import wsgi

server = make_server(sys.argv[1], 0, wsgi.init_application())
print(f"listening on port {server.server_port}", flush=True)
server.serve_forever()
