import Base
import Foundation
import Messages
import RPC
import SiteMessages
import SitePolicy
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls, .teardown) struct SyslogTests {
  private let directory: TemporaryDirectory

  init() throws { directory = try TemporaryDirectory() }

  /// Starts an rsyslog. Returns a function that kills it.
  @discardableResult
  private func startRsyslog(_ name: String, _ configuration: String) async throws
    -> @Sendable () async -> Void
  {
    try #require(Runtime.disk.exists("/usr/sbin/rsyslogd"), "run cluster/install-dependencies.sh")
    let file = try directory.write(
      "\(name).conf",
      text: """
        global(processInternalMessages="on")
        \(configuration)
        action(type="omfile" file="\(directory.path("\(name).log"))")
        """)
    let stop = start(name, "/usr/sbin/rsyslogd", ["-n", "-f", file, "-i", directory.path(name)])
    await eventually { number(in: name) != nil && hasLogged("] start", by: name) }
    return stop
  }

  /// Starts a program that writes its process id to the file `name`.
  @discardableResult
  private func start(_ name: String, _ program: String, _ arguments: [String])
    -> @Sendable () async -> Void
  {
    let daemon = Task { try await runProgram(program, arguments) }
    let stop: @Sendable () async -> Void = {
      guard let process = number(in: name) else { return }
      unlink(directory.path(name))
      kill(process, SIGKILL)
      _ = await daemon.result
    }
    _ = Teardown { await stop() }
    return stop
  }

  /// Requires a client certificate, and writes the event of each message of RFC 5425 to a file.
  private static let logServer = """
    import os, socket, ssl, sys, xml.etree.ElementTree as xml
    os.chdir(sys.argv[1])
    socket.setdefaulttimeout(300)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_verify_locations("syslog-authority.pem")
    tls.load_cert_chain("syslog-certificate.pem", "syslog-key.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    server = socket.create_server(("127.0.0.1", 0))
    def write(name, text):
        with open(name, "a") as file: print(text, file=file)
    write("server", os.getpid())
    write("port", server.getsockname()[1])
    while True:
        connection = server.accept()[0]
        try:
            with tls.wrap_socket(connection, server_side=True) as peer, peer.makefile("rb") as data:
                while length := b"".join(iter(lambda: data.read(1).strip(), b"")):
                    *header, text = data.read(int(length)).split(b" ", 7)
                    event = xml.fromstring(text).find("EventIdentification/EventID")
                    if header[5] == b"DICOM+RFC3881": write("events", event.get("csd-code"))
        except OSError:
            pass
    """

  /// Returns the port.
  private func startLogServer() async throws -> Int32 {
    let certificate = directory.path("syslog-certificate.pem")
    let key = directory.path("syslog-key.pem")
    try await runOpenSSL([
      "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
      "/CN=audit.example", "-addext", "subjectAltName=DNS:audit.example", "-keyout", key, "-out",
      certificate,
    ])
    try directory.write("syslog-authority.pem", directory.read("syslog-certificate.pem"))
    start("server", "/usr/bin/python3", ["-c", Self.logServer, directory.path])
    await eventually { number(in: "port") != nil }
    return try #require(number(in: "port"))
  }

  /// The example for operators, with the paths and the log server of this test.
  private func forwarding(to port: Int32) throws -> String {
    let example =
      URL(filePath: #filePath).deletingLastPathComponent().path
      + "/../../../cluster/config/rsyslog.conf"
    return try String(contentsOfFile: example, encoding: .utf8)
      .replacing("/var/spool/sfmedir-audit", with: directory.path)
      .replacing("/etc/sfmedir", with: directory.path)
      .replacing(#""audit.example" port="6514""#, with: #""127.0.0.1" port="\#(port)""#)
  }

  private func hasLogged(_ text: String, by name: String) -> Bool {
    (try? directory.text("\(name).log"))?.contains(text) == true
  }

  private func number(in name: String) -> Int32? {
    (try? directory.text(name)).flatMap { Int32($0.filter(\.isNumber)) }
  }

  @Test func aStalledRsyslogGetsEachEntryOnce() async throws {
    try await startRsyslog(
      "slow",
      """
      module(load="imptcp")
      input(type="imptcp" path="\(directory.path("socket"))" ruleset="audit")
      ruleset(name="audit" queue.type="Direct") {
        action(type="omfile" file="\(directory.path("messages"))")
      }
      """)
    let journal = AuditJournal(
      AuditFolder(directory.path("audit")), node: identity(.imageUser, "mu-1").uri,
      clock: SystemClock(), segmentBytes: 1 << 20)
    await journal.append(AuditEntry(action: "once", outcome: "OK"), .flushed)
    let export = SyslogExport(
      journal, to: directory.path("socket"), timeoutSeconds: 1, logger: CapturedLog().logger)
    let process = try #require(number(in: "slow"))
    kill(process, SIGSTOP)
    await eventually("rsyslog to stop") {
      (try? String(contentsOfFile: "/proc/\(process)/stat", encoding: .utf8))?.contains(") T")
        == true
    }
    await export.catchUp()
    #expect(export.isFailing)
    kill(process, SIGCONT)
    await eventually("the confirmation") {
      await export.catchUp()
      return !export.isFailing
    }
    #expect(try directory.read("messages").count { $0 == 10 } == 1)
  }

  @Test func aRestartedReceiverDoesNotConfirmALostBatch() async throws {
    // The receiver reads the batch, drops its connections as in a crash, and serves the next one.
    let script = """
      import socket, sys
      socket.setdefaulttimeout(120)
      server = socket.create_server(sys.argv[1], family=socket.AF_UNIX)
      open(sys.argv[2], "w").close()
      with server.accept()[0], server.accept()[0] as batch:
          while batch.recv(65536): pass
      server.accept()[0].recv(1)
      """
    async let receiver = runProgram(
      "/usr/bin/python3", ["-c", script, directory.path("socket"), directory.path("ready")])
    await eventually { Runtime.disk.exists(directory.path("ready")) }
    let journal = AuditJournal(
      AuditFolder(directory.path("audit")), node: identity(.imageUser, "mu-1").uri,
      clock: SystemClock(), segmentBytes: 1 << 20)
    await journal.append(AuditEntry(action: "lost", outcome: "OK"), .flushed)
    let export = SyslogExport(journal, to: directory.path("socket"), logger: CapturedLog().logger)
    await export.catchUp()
    #expect(export.isFailing && export.cursor < journal.status.flushed)
    let status = try await receiver.status
    #expect(status == 0)
  }

  @Test func rsyslogReceivesEveryEntryAfterAnOutage() async throws {
    let port = try await startLogServer()
    let log = CapturedLog()
    let journal = AuditJournal(
      AuditFolder(directory.path("audit")), node: identity(.imageUser, "mu-1").uri,
      clock: SystemClock(), segmentBytes: 300)
    func append(_ action: String, files: Int = 1) async {
      let entry = AuditEntry(
        caller: identity(.operator, "alice").uri, purpose: "care", action: action,
        files: Array(repeating: someFile, count: files), outcome: "OK")
      await journal.append(entry, .flushed)
    }
    // Each export is new, as after a restart.
    func export(seconds: Int = 1) async -> Bool {
      let export = SyslogExport(
        journal, to: directory.path("socket"), actions: AuditSettings().forSite.actions,
        timeoutSeconds: seconds, logger: log.logger)
      await export.catchUp()
      return !export.isFailing
    }
    await append(ImageUserMethods.queryImages.name, files: 11)
    await append(ImageUserMethods.getFile.name)
    #expect(await !export(), "no rsyslog runs yet")

    let killOffline = try await startRsyslog("offline", forwarding(to: 1))
    #expect(await !export(), "the log server is unreachable")
    await killOffline()
    await append(ImageOwnerMethods.remove.name)
    #expect(await !export(), "rsyslog was killed")

    let killMisled = try await startRsyslog(
      "misled", forwarding(to: port).replacing("audit.example", with: "other.example"))
    #expect(await !export(), "the log server has another name")
    await eventually { hasLogged("not permitted to talk", by: "misled") }
    await killMisled()
    #expect(!Runtime.disk.exists(directory.path("events")))

    try await startRsyslog("online", forwarding(to: port))
    await append("<\"&é\n")
    try #require(await export(seconds: 120), "\(log.text)")
    await eventually { (try? directory.text("events"))?.hasSuffix("110113\n") == true }
    #expect(try directory.text("events") == "110112\n110112\n110104\n110103\n110113\n")
  }
}
