import Base
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment

@Suite(.calls) struct CertificateTests {
  @Test func aKeyIsReadAsItWasWritten() throws {
    let key = SigningKey()
    let read = try #require(SigningKey(pem: key.pem))
    #expect(read.publicKey == key.publicKey)
    #expect(read.secret == key.secret)
    #expect(read.pem == key.pem)
    #expect(SigningKey(secret: key.secret)?.publicKey == key.publicKey)
    #expect(SigningKey().publicKey != key.publicKey)
  }

  @Test func onlyP256KeysAreRead() async throws {
    for bytes in [
      [], [UInt8](repeating: 0, count: 32), [UInt8](repeating: 255, count: 32),
      [UInt8](repeating: 1, count: 33),
    ] {
      #expect(SigningKey(secret: SecretBytes(bytes)) == nil, "\(bytes.count) bytes")
    }
    let text = SigningKey().pem
    for count in 0..<text.count { #expect(SigningKey(pem: String(text.prefix(count))) == nil) }
    let folder = try TemporaryDirectory("key")
    let path = try folder.write("key.pem", text: text)
    for arguments in [
      ["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384"],
      ["genpkey", "-algorithm", "ed25519"],
      // Reading this key must not prompt for the password.
      ["pkey", "-in", path, "-aes256", "-passout", "pass:secret"],
    ] {
      let other = String(decoding: try await runOpenSSL(arguments), as: UTF8.self)
      #expect(other.contains("PRIVATE KEY"))
      #expect(SigningKey(pem: other) == nil, "\(arguments)")
    }
  }

  @Test func aSignatureIsValidForOneKeyAndOneText() {
    let key = SigningKey()
    let text = [UInt8]("text".utf8)
    let signature = key.signature(for: text)
    #expect(key.publicKey.isValid(signature, for: text))
    #expect(!key.publicKey.isValid(signature, for: text + [0]))
    #expect(!key.publicKey.isValid(Array(signature.dropLast()), for: text))
    #expect(!key.publicKey.isValid(signature + [0], for: text))
    #expect(!key.publicKey.isValid([], for: text))
    #expect(!SigningKey().publicKey.isValid(signature, for: text))
  }

  private func leaf(of authority: TestAuthority) throws -> (text: String, read: Certificate) {
    let text = try authority.credentials(.slave, "scs-1").certificatePEM
    return (text, try #require(Certificate(pem: text)))
  }

  @Test func onlyATextWithOneCertificateIsRead() throws {
    let (text, leaf) = try leaf(of: TestAuthority())
    #expect(leaf.pem == text)
    #expect(Certificate(pem: "a remark\n\(text)\n")?.der == leaf.der)
    #expect(Certificate(pem: "\(text)\n\(text)\n") == nil)
    #expect(Certificate(pem: SigningKey().pem) == nil)
    for count in 0..<text.count { #expect(Certificate(pem: String(text.prefix(count))) == nil) }
    #expect(Certificate(der: leaf.der + [0]) == nil)
    #expect(Certificate(der: leaf.der.dropLast()) == nil)
    #expect(Certificate(der: []) == nil)
  }

  @Test func everyFlippedBitOfACertificateIsDetected() throws {
    let authority = try TestAuthority()
    let issuer = try #require(Certificate(pem: authority.certificatePEM))
    let leaf = try leaf(of: authority).read
    #expect(leaf.isSigned(by: issuer))
    let other = try #require(Certificate(pem: TestAuthority().certificatePEM))
    #expect(!leaf.isSigned(by: other))
    let good = leaf.der
    for index in good.indices {
      for bit in 0..<8 {
        var changed = good
        changed[index] ^= 1 << bit
        let isAccepted = Certificate(der: changed)?.isSigned(by: issuer) ?? false
        #expect(!isAccepted, "byte \(index), bit \(bit)")
      }
    }
  }

  @Test func aDateThatX509CannotExpressIsAnError() throws {
    let year10000 = Timestamp(milliseconds: 253_402_300_800_000)
    #expect(throws: CertificateError(name: "far")) {
      try Certificate.authority(
        SigningKey(), organization: "test", name: "far", from: .earliest, to: year10000)
    }
    let last = try Certificate.authority(
      SigningKey(), organization: "test", name: "near", from: .earliest,
      to: year10000 - .milliseconds(1))
    #expect(year10000.duration(since: last.expiresAt) == .seconds(1))
    #expect(last.startsAt == .earliest)
  }
}
