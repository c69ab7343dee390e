"""Sends DELETE requests with the Cinder driver's client, and prints the outcome of each.

Usage: cinder-client.py CASES

CASES is a JSON list of arguments for Client. Each client sends two requests.
"""
import json
import sys

from kelp_cinder.client import Client, KelpError


def delete(client):
    try:
        client.request("DELETE", "volumes", "a")
        return "done"
    except KelpError as error:
        return type(error).__name__


clients = [Client(access_key="a", secret_key="b", **case) for case in json.loads(sys.argv[1])]
print(json.dumps([[delete(client), delete(client)] for client in clients]))
