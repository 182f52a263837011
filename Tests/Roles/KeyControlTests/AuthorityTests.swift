import Base
import Enrollment
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct AuthorityTests {
  private let identity: Identity
  private let authority: CertificateAuthority

  init() throws {
    identity = try #require(Identity(cluster: "test", role: .slave, node: "scs-1"))
    authority = try KeyStoreContents(cluster: "test", at: SystemClock().wallTime())
      .authority(at: .earliest)
  }

  /// Prints a certificate with the openssl program, with single spaces.
  private func text(_ certificate: Certificate) async throws -> String {
    let folder = try TemporaryDirectory("certificate")
    let path = try folder.write("certificate.pem", text: certificate.pem)
    let output = try await runOpenSSL([
      "x509", "-in", path, "-noout", "-text", "-nameopt", "RFC2253",
    ])
    return String(decoding: output, as: UTF8.self).split { $0.isWhitespace }
      .joined(separator: " ")
  }

  @Test func theAuthorityMaySignLeavesAndItsSuccessorOnly() async throws {
    let certificate = authority.certificate
    let text = try await text(certificate)
    #expect(text.contains("Basic Constraints: critical CA:TRUE, pathlen:1 X509v3"), "\(text)")
    #expect(
      text.contains("Key Usage: critical Digital Signature, Certificate Sign X509v3"), "\(text)")
    #expect(certificate.isAuthority)
    #expect(certificate.isSigned(by: certificate))
    let lifetime = certificate.expiresAt.milliseconds - certificate.startsAt.milliseconds
    #expect((3650...3651).contains(Double(lifetime) / 86_400_000))
  }

  @Test func aLeafHasTheNamesAndUsagesOfANode() async throws {
    let key = SigningKey()
    let clock = ManualClock()
    let leaf = try authority.issue(identity, key.publicKey, days: 30, clock: clock)
    let now = clock.wallMilliseconds() / 1000 * 1000
    #expect(leaf.startsAt.milliseconds == now - 300_000)
    #expect(leaf.expiresAt.milliseconds == now + 30 * 86_400_000)
    #expect(leaf.belongs(to: key.publicKey))
    #expect(leaf.uri == identity.uri)
    #expect(!leaf.isAuthority)
    let issuer = authority.certificate
    #expect(leaf.isSigned(by: issuer))

    let text = try await text(leaf)
    let issuerText = try await self.text(issuer)
    func word(after label: String, in text: String) throws -> Substring {
      let end = try #require(text.firstRange(of: label), "\(label) in \(text)").upperBound
      return text[end...].prefix { $0 != " " }
    }
    let issuerIdentifier = try word(after: "Subject Key Identifier: ", in: issuerText)
    for part in [
      "Version: 3 ", "Issuer: CN=SFMedIR authority 1,O=test Validity",
      "Subject: CN=scs-1 Subject", "Alternative Name: URI:\(identity.uri) X509v3",
      "Basic Constraints: critical CA:FALSE X509v3",
      "Key Usage: critical Digital Signature X509v3",
      "Extended Key Usage: TLS Web Server Authentication, TLS Web Client Authentication X509v3",
      "Authority Key Identifier: \(issuerIdentifier) ",
    ] {
      #expect(text.contains(part), "\(part) in \(text)")
    }
    let other = try await self.text(authority.issue(identity, key.publicKey, days: 30))
    let serials = try [text, other].map { try word(after: "Serial Number: ", in: $0) }
    #expect(serials[0] != serials[1])
  }

  /// Some clients, such as Python, check certificates more strictly than TLS requires.
  @Test func strictVerifiersAcceptALeaf() async throws {
    let leaf = try authority.issue(identity, SigningKey().publicKey, days: 30)
    let folder = try TemporaryDirectory("certificate")
    let trusted = try folder.write("authority.pem", text: authority.certificate.pem)
    let path = try folder.write("leaf.pem", text: leaf.pem)
    for purpose in ["sslserver", "sslclient"] {
      try await runOpenSSL([
        "verify", "-x509_strict", "-purpose", purpose, "-CAfile", trusted, path,
      ])
    }
  }

  @Test func noLeafExpiresAfterTheAuthority() throws {
    let leaf = try authority.issue(identity, SigningKey().publicKey, days: 9000)
    let issuer = authority.certificate
    #expect(leaf.expiresAt == issuer.expiresAt)
  }

  /// Makes a request with the openssl program, which can make requests that no node makes.
  ///
  /// - Parameter key: the program's options for the key.
  private func request(
    _ uris: [String], key: [String] = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    more: [String] = []
  ) async throws -> [UInt8] {
    let folder = try TemporaryDirectory("request")
    let configuration = try folder.write(
      "openssl.cnf", text: "[req]\ndistinguished_name = name\n[name]\n")
    let names = uris.map { "URI:\($0)" }.joined(separator: ",")
    return try await runOpenSSL(
      ["req", "-new", "-config", configuration, "-subj", "/CN=anything", "-outform", "DER"]
        + key + (key.first == "-newkey" ? ["-noenc", "-keyout", folder.path("new.key")] : [])
        + (uris.isEmpty ? [] : ["-addext", "subjectAltName=\(names)"]) + more)
  }

  @Test func requestsBeyondTheIdentityAreIgnored() async throws {
    let key = SigningKey()
    let folder = try TemporaryDirectory("key")
    let path = try folder.write("key.pem", text: key.pem)
    let request = try await CertificateRequest(
      der: request(
        [identity.uri], key: ["-key", path],
        more: ["-addext", "basicConstraints=critical,CA:TRUE"]),
      allowing: identity)
    #expect(request.publicKey == key.publicKey)
    let leaf = try authority.issue(request.identity, request.publicKey, days: 1)
    #expect(!leaf.isAuthority)
    #expect(try await text(leaf).contains("Subject: CN=scs-1 Subject"))
  }

  private func error(_ request: [UInt8]) -> CertificateRequestError? {
    do {
      _ = try CertificateRequest(der: request, allowing: identity)
      return nil
    } catch {
      return error
    }
  }

  @Test func badRequestsAreErrors() async throws {
    let good = Requests.certificate(identity)
    #expect(error(good) == nil)
    #expect(error([]) == .unreadable)
    #expect(error([UInt8](repeating: 0x30, count: 5000)) == .unreadable)
    #expect(error([UInt8](repeating: 0, count: 9000)) == .tooLarge(bytes: 9000))
    #expect(error(Array(good.dropLast())) == .unreadable)
    #expect(error(good + [0]) == .unreadable)
    let name = try #require(good.firstRange(of: Array("scs-1".utf8)))
    var renamed = good
    renamed[name.upperBound - 1] += 1
    #expect(error(renamed) == .wrongSignature)
    let other = try #require(Identity(cluster: "test", role: .slave, node: "scs-2"))
    #expect(
      error(Requests.certificate(other)) == .wrongIdentity(wanted: identity, found: other))
  }

  @Test func requestsForOtherKeysAndNamesAreErrors() async throws {
    #expect(try await error(request([identity.uri])) == nil)
    for key in [
      ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384"], ["-newkey", "ed25519"],
      ["-newkey", "rsa:2048"],
    ] {
      #expect(try await error(request([identity.uri], key: key)) == .wrongKeyType, "\(key)")
    }
    #expect(try await error(request([identity.uri], more: ["-sha1"])) == .wrongSignature)
    let long = identity.uri + String(repeating: "a", count: 300)
    for uris in [
      [], [identity.uri, identity.uri], ["https://example.org"],
      ["sfmedir://test/main/scs/scs-1/"], [long],
    ] {
      #expect(try await error(request(uris)) == .noIdentity, "\(uris)")
    }
  }

  @Test func everyFlippedBitOfARequestIsRefused() throws {
    let good = Requests.certificate(identity)
    for index in good.indices {
      for bit in 0..<8 {
        var changed = good
        changed[index] ^= 1 << bit
        #expect(error(changed) != nil, "byte \(index), bit \(bit)")
      }
    }
  }

  @Test func theAllowanceForFailuresRefills() {
    let clock = ManualClock()
    let limiter = FailureLimiter(capacity: 3, perSecond: 0.5, clock: clock)
    let network = "192.0.2.1"
    for _ in 0..<3 {
      #expect(limiter.isOpen(to: network))
      limiter.recordFailure(from: network)
    }
    #expect(!limiter.isOpen(to: network))
    #expect(limiter.isOpen(to: "192.0.2.2"), "another network pays for it")
    clock.advance(seconds: 1)
    #expect(!limiter.isOpen(to: network))
    clock.advance(seconds: 1)
    #expect(limiter.isOpen(to: network))
    limiter.recordFailure(from: network)
    #expect(!limiter.isOpen(to: network))
    clock.advance(seconds: 1_000_000)
    for _ in 0..<3 { limiter.recordFailure(from: network) }
    #expect(!limiter.isOpen(to: network))
  }

  /// An attack from many networks must not fill the memory. Later networks share one allowance.
  @Test func manyNetworksUseBoundedMemory() {
    let limiter = FailureLimiter(capacity: 1, perSecond: 0.5, clock: ManualClock())
    for number in 0..<5000 { limiter.recordFailure(from: "network \(number)") }
    #expect(!limiter.isOpen(to: "network 1"))
    #expect(!limiter.isOpen(to: "a new one"))
  }
}
