"""A collector that reads traces with the library of OpenTelemetry.

It prints its port, and then a line for each span.
"""

from http.server import BaseHTTPRequestHandler, HTTPServer

from google.protobuf.json_format import Parse
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        assert self.path == "/v1/traces", self.path
        sent = Parse(self.rfile.read(int(self.headers["content-length"])), ExportTraceServiceRequest())
        for resource in sent.resource_spans:
            for span in (span for scope in resource.scope_spans for span in scope.spans):
                assert 0 < span.start_time_unix_nano <= span.end_time_unix_nano
                failed = "failed" if span.status.code == 2 else "well"
                print("part" if span.parent_span_id else "whole", failed, span.name, sep="|", flush=True)
        self.send_response(200)
        self.send_header("content-length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_: object) -> None:
        pass


server = HTTPServer(("127.0.0.1", 0), Collector)
print(server.server_port, flush=True)
server.serve_forever()
