import Base
import DaemonSupport
import Enrollment
import Foundation
import Keys
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// Returns the salt and the nonce of the golden file.
private struct GoldenEntropy: Entropy {
  func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    let first: UInt8 = buffer.count == 16 ? 100 : 200
    for index in 0..<buffer.count { buffer[index] = first + UInt8(index) }
  }
}

@Suite(.calls) struct KeyStoreTests {
  private let sealKey = SealKey(secret: SecretBytes([UInt8](0..<32)), neededShares: 3)

  private func golden() throws -> [UInt8] {
    let url = try #require(
      Bundle.module.url(forResource: "Resources/key-store-3", withExtension: "bin"))
    return [UInt8](try Data(contentsOf: url))
  }

  private func goldenContents() throws -> KeyStoreContents {
    try KeyStoreFormat.open(golden(), sealKey: sealKey, path: "f")
  }

  private func create(at path: String) throws -> KeyStore {
    try KeyStore.create(at: path, cluster: "test", sealKey: sealKey)
    return try KeyStore(path: path, sealKey: sealKey)
  }

  /// make_key_store.py wrote the file according to docs/formats/key-store.md.
  @Test func theFileOfAnIndependentProgramIsReadAndWritten() throws {
    let bytes = try golden()
    let contents = try goldenContents()
    #expect(contents.state.cluster == "golden")
    #expect(contents.state.keys.names == "image/1 of mo-1:default, threshold/1, index/2")
    #expect(
      contents.secrets[KeyID(.image(.init(site: "mo-1")), 1)]
        == SecretBytes([UInt8](repeating: 0xA1, count: 32)))
    let written = try KeyStoreFormat.seal(
      goldenContents(), sealKey: sealKey, entropy: GoldenEntropy())
    #expect(written == bytes)
  }

  @Test func everyFlippedBitIsDetected() throws {
    let bytes = try golden()
    for index in bytes.indices {
      for bit in 0..<8 {
        var changed = bytes
        changed[index] ^= 1 << bit
        #expect(throws: KeyStoreError.self, "byte \(index), bit \(bit)") {
          try KeyStoreFormat.open(changed, sealKey: sealKey, path: "f")
        }
      }
    }
  }

  @Test func errorsNameTheReason() throws {
    let bytes = try golden()
    func expect(_ changed: [UInt8], _ error: KeyStoreError, _ key: SealKey? = nil) {
      #expect(throws: error) {
        try KeyStoreFormat.open(changed, sealKey: key ?? sealKey, path: "f")
      }
    }
    for count in 0..<bytes.count { expect(Array(bytes[..<count]), .truncated(path: "f")) }
    expect(bytes + [0], .altered(path: "f"))
    expect([0] + bytes, .notAKeyStore(path: "f"))
    var changed = bytes
    changed[4] = 1
    expect(changed, .unknownVersion(path: "f", 1))
    changed = bytes
    changed[60] ^= 1
    expect(changed, .altered(path: "f"))
    var wrong = [UInt8](0..<32)
    wrong[31] ^= 1
    expect(bytes, .sealedKey(path: "f"), SealKey(secret: SecretBytes(wrong)))
    #expect(
      KeyStoreError.sealedKey(path: "f").description
        == "the seal key does not open the key store f")
  }

  @Test func invalidContentUnderAValidSealIsAnError() throws {
    let valid = try goldenContents()
    func reason(_ change: (inout KeyStoreContents) -> Void) -> String? {
      var contents = valid
      change(&contents)
      let bytes = KeyStoreFormat.seal(contents, sealKey: sealKey, entropy: SystemEntropy())
      do {
        _ = try KeyStoreFormat.open(bytes, sealKey: sealKey, path: "f")
        return nil
      } catch {
        guard case .malformed("f", let reason) = error else { return "\(error)" }
        return reason
      }
    }
    #expect(reason { _ in } == nil)
    #expect(reason { $0.state.cluster = "Not A Name" } == "its content cannot be decoded")
    #expect(reason { $0.state.authorities = [] } == "the authority cannot be read")
    for value in [nil, SigningKey().secret] {
      #expect(reason { $0.secrets[KeyID(.index, 2)] = value } == "the value of index/2 is missing")
      #expect(reason { $0.secrets[KeyID(.authority, 1)] = value } == "the authority cannot be read")
    }
  }

  @Test func eachWriteHasANewSaltAndNonce() throws {
    let first = try KeyStoreFormat.seal(
      goldenContents(), sealKey: sealKey, entropy: SystemEntropy())
    let second = try KeyStoreFormat.seal(
      goldenContents(), sealKey: sealKey, entropy: SystemEntropy())
    // Salt, nonce and sealed content differ.
    #expect(first[14..<30] != second[14..<30])
    #expect(first[30..<42] != second[30..<42])
    #expect(first[46...] != second[46...])
  }

  @Test func theFileHasNoKeyInPlainText() async throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("key-store")
    let store = try create(at: path)
    try await store.rotate(.index)
    let secrets = Array(store.contents.secrets.values) + [sealKey.secret]
    #expect(secrets.count == 7)
    for name in ["key-store", "key-store.previous"] {
      let bytes = Data(try folder.read(name))
      for secret in secrets {
        // Eight consecutive bytes of a key would be a leak.
        secret.withBytes { key in
          for start in 0...key.count - 8 {
            #expect(bytes.range(of: Data(key[start..<start + 8])) == nil)
          }
        }
      }
    }
  }

  @Test func concurrentRotationsNeverLoseAVersion() async throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("key-store")
    let store = try create(at: path)
    let made = await withTaskGroup(of: UInt32?.self) { group in
      for _ in 0..<12 { group.addTask { try? await store.rotate(.index) } }
      return await group.reduce(into: [UInt32]()) { if let version = $1 { $0.append(version) } }
    }
    #expect(made.sorted() == Array(2...13))
    #expect(try KeyStore(path: path, sealKey: sealKey).contents == store.contents)
  }

  @Test func aRotationThatCannotBeWrittenHasNoEffect() async throws {
    let folder = try TemporaryDirectory()
    try Runtime.disk.createDirectories(folder.path("state"))
    let path = folder.path("state/key-store")
    let store = try create(at: path)
    try FileManager.default.moveItem(atPath: folder.path("state"), toPath: folder.path("gone"))
    await #expect(throws: KeyStoreError.self) { try await store.rotate(.index) }
    #expect(store.contents.currentKey(.index)?.version == 1)
    try FileManager.default.moveItem(atPath: folder.path("gone"), toPath: folder.path("state"))
    #expect(try await store.rotate(.index) == 2)
  }

  @Test func initializingNeverOverwrites() throws {
    let folder = try TemporaryDirectory()
    let configuration = Fixture.configuration(folder)
    try configuration.initialize()
    let before = try folder.read("state/key-store")
    #expect(throws: KeyStoreError.file(.exists(path: folder.path("state/key-store")))) {
      try configuration.initialize()
    }
    #expect(try folder.read("state/key-store") == before)
    #expect(try folder.read("seal.key").count == 32)
    // If only the store was lost, the seal key is used again.
    let sealKey = try folder.read("seal.key")
    unlink(folder.path("state/key-store"))
    // The sheet may be the only way back to the archive.
    #expect(throws: KeyStoreError.self) { try configuration.initialize() }
    unlink(configuration.sheetPath)
    try configuration.initialize()
    #expect(try folder.read("seal.key") == sealKey)
    #expect(try folder.read("state/key-store") != before)
  }

  @Test func theSealKeyFileIsChecked() throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("seal.key")
    #expect(throws: KeyStoreError.file(.missing(path: path))) { try SealKey(.file(path)) }
    try folder.write("seal.key", [UInt8](repeating: 1, count: 31))
    #expect(throws: KeyStoreError.sealKey(.wrongLength(path))) {
      try SealKey(.file(path))
    }
    try folder.write("seal.key", [UInt8](repeating: 1, count: 33))
    #expect(throws: KeyStoreError.self) { try SealKey(.file(path)) }
    try folder.write("seal.key", [UInt8](repeating: 1, count: 32), mode: 0o644)
    #expect(throws: KeyStoreError.file(.exposed(path: path))) { try SealKey(.file(path)) }
  }

  @Test func aCommandSealsANewStoreAndIsReplacedByAReseal() throws {
    let folder = try TemporaryDirectory()
    var old = Fixture.configuration(folder)
    var new = Fixture.configuration(folder)
    old.sealKey = .command(["/usr/bin/printf", "%032d", "1"])
    new.sealKey = .command(["/usr/bin/printf", "%032d", "2"])
    try old.initialize()
    #expect(throws: KeyStoreError.sameSealKey) { try old.reseal(shares: [], split: nil) }
    try new.reseal(shares: [], split: nil, old: old)
    #expect(try new.check() == "")
    #expect(throws: KeyStoreError.sealedKey(path: old.storePath)) { try old.check() }
  }

  @Test func twoDaemonsCannotUseOneStateFolder() async throws {
    let fixture = try await Fixture()
    await #expect(throws: KeyStoreError.inUse(path: fixture.folder.path("state"))) {
      try await KeyControlDaemon.start(fixture.configuration, fixture.context)
    }
    await fixture.stop()
    let again = try await KeyControlDaemon.start(fixture.configuration, fixture.context)
    await again.shutdown(grace: .zero)
  }

  @Test func aStoreOfAnotherClusterIsRefused() throws {
    let folder = try TemporaryDirectory()
    var configuration = Fixture.configuration(folder)
    try configuration.initialize()
    configuration.common.cluster = "clinic"
    let path = configuration.storePath
    #expect(
      throws: KeyStoreError.wrongCluster(path: path, wanted: "clinic", found: Fixture.cluster)
    ) { try configuration.openStore() }
  }

  @Test func theExampleConfigurationIsValid() throws {
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent()
    let path = root.appendingPathComponent("cluster/config/kce.toml").path
    let configuration = try KeyControlConfiguration(path: path)
    #expect(configuration.common.cluster == "hospital")
    #expect(configuration.policy == TrustPolicy())
    #expect(configuration.codeSpaces == ["radiology-1"])
  }

  @Test func aCredentialReplacesTheConfiguredSealKey() throws {
    let folder = try TemporaryDirectory()
    let credential = try folder.write("seal-key", [1])
    let text = """
      cluster = "hospital"
      node = "kce-1"
      listen = "127.0.0.1:0"
      state_directory = "/s"
      seal_key_file = "/k"
      """
    let file = try ConfigurationFile(path: "f", text: text)
    let credentials = ServiceCredentials(folder: folder.path)
    #expect(
      try KeyControlConfiguration(file, credentials: credentials).sealKey == .file(credential))
  }

  @Test func codeSpacesMustBeDifferentNames() throws {
    func codeSpaces(_ value: String) throws(ConfigurationError) -> [String] {
      let text = """
        cluster = "hospital"
        node = "kce-1"
        listen = "127.0.0.1:0"
        state_directory = "/s"
        seal_key_file = "/k"
        code_spaces = \(value)
        """
      return try KeyControlConfiguration(ConfigurationFile(path: "f", text: text)).codeSpaces
    }
    #expect(try codeSpaces(#"["radiology-1", "eyes-2"]"#) == ["radiology-1", "eyes-2"])
    for wrong in [
      "[]", #""radiology-1""#, "[1]", #"[""]"#, #"["Radiology"]"#, #"["a", "a"]"#,
      "[\((0...16).map { "\"space-\($0)\"" }.joined(separator: ","))]",
    ] {
      #expect(throws: ConfigurationError.self, "\(wrong)") { try codeSpaces(wrong) }
    }
  }
}
