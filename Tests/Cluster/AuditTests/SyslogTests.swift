import Base
import Glibc
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls, .teardown) struct SyslogTests {
  private let directory: TemporaryDirectory

  init() throws { directory = try TemporaryDirectory() }

  /// Starts an rsyslog that requires a client certificate.
  private func startReceiver() async throws -> SyslogReceiver {
    let (certificate, key) = (directory.path("certificate"), directory.path("key"))
    try await runOpenSSL([
      "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
      "/CN=audit.test", "-addext", "subjectAltName=DNS:audit.test", "-keyout", key, "-out",
      certificate,
    ])
    let configuration = try directory.write(
      "rsyslog.conf",
      text: """
        global(defaultNetstreamDriverCAFile="\(certificate)"
          defaultNetstreamDriverCertFile="\(certificate)" defaultNetstreamDriverKeyFile="\(key)")
        module(load="imtcp" streamDriver.name="ossl" streamDriver.mode="1"
          streamDriver.authMode="x509/certvalid")
        input(type="imtcp" address="127.0.0.1" port="0"
          listenPortFileName="\(directory.path("port"))")
        template(name="xml" type="string" string="%msg%\\n")
        if $msgid == "DICOM+RFC3881" then
          action(type="omfile" file="\(directory.path("messages"))" template="xml")
        """)
    try #require(PrivateFile.exists("/usr/sbin/rsyslogd"), "run cluster/install-dependencies.sh")
    let daemon = Task {
      try await runProgram(
        "/usr/sbin/rsyslogd", ["-n", "-f", configuration, "-i", directory.path("pid")])
    }
    _ = Teardown {
      guard let process = number(in: "pid") else { return }
      kill(process, SIGKILL)
      _ = await daemon.result
    }
    await eventually { number(in: "port") != nil && number(in: "pid") != nil }
    var receiver = SyslogReceiver(
      address: Address(host: "127.0.0.1", port: UInt16(try #require(number(in: "port")))),
      serverName: "audit.test", authorityFile: certificate)
    (receiver.certificateFile, receiver.keyFile) = (certificate, key)
    return receiver
  }

  private func number(in name: String) -> Int32? {
    (try? directory.text(name)).flatMap { Int32($0.filter(\.isNumber)) }
  }

  @Test func rsyslogReceivesEveryEntryAfterAnOutage() async throws {
    signal(SIGPIPE, SIG_IGN)
    let receiver = try await startReceiver()
    let log = CapturedLog()
    let journal = AuditJournal(
      AuditFolder(directory.path("audit")), node: identity(.imageUser, "mu-1").uri,
      clock: SystemClock(), segmentBytes: 300)
    func append(_ action: String, images: Int = 1) async {
      let entry = AuditEntry(
        caller: identity(.operator, "alice").uri, purpose: "care", action: action,
        images: Array(repeating: someImage, count: images), outcome: "OK")
      await journal.append(entry, .flushed)
    }
    // Each export is new, as after a restart.
    func export(to receiver: SyslogReceiver) async -> Bool {
      let export = SyslogExport(journal, to: receiver, logger: log.logger)
      await export.catchUp()
      return !export.isFailing
    }
    await append(ImageUserMethods.queryImages.name, images: 11)
    await append(ImageUserMethods.getImage.name)
    var (away, impostor) = (receiver, receiver)
    away.address = Address(host: "127.0.0.1", port: 1)
    impostor.serverName = "other.test"
    for wrong in [away, impostor] { #expect(await !export(to: wrong)) }
    #expect(log.contains("hostname mismatch"))
    try #require(await export(to: receiver), "\(log.text)")
    await append(ImageOwnerMethods.removeImage.name)
    await append("<\"&é\n")
    try #require(await export(to: receiver), "\(log.text)")
    await eventually { ((try? directory.read("messages")) ?? []).count { $0 == 10 } >= 5 }
    let script = """
      import sys, xml.etree.ElementTree as xml
      for line in open(sys.argv[1]):
        print(xml.fromstring(line).find("EventIdentification/EventID").get("csd-code"), end=" ")
      """
    let parsed = try await runProgram(
      "/usr/bin/python3", ["-c", script, directory.path("messages")])
    #expect(String(decoding: parsed.output, as: UTF8.self) == "110112 110112 110104 110103 110113 ")
  }
}
