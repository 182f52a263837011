import Base
import CWire
import Foundation
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@Suite(.computes) struct MessagesTests {
  private static func record(_ entropy: SeededEntropy) -> ObjectRecord {
    ObjectRecord(
      objectID: entropy.bytes(16),
      site: "site-\(entropy.uniform(below: 100))",
      pictures: (0..<entropy.uniform(below: 4)).map { frame in
        let code = MaskedCode(
          codeSpace: entropy.bytes(8).hex,
          indexKeyVersion: UInt32(truncatingIfNeeded: entropy.next()), bits: 64,
          code: entropy.next())
        return SearchablePicture(
          frame: UInt32(frame), code: code, sealedDescriptor: entropy.bytes(113))
      },
      sealedSummary: entropy.bytes(Int(entropy.uniform(below: 80))),
      sharedSummary: entropy.bytes(Int(entropy.uniform(below: 3000))),
      sealedBytes: entropy.next(),
      storedAtMilliseconds: entropy.next())
  }

  @Test func messagesAreEncodedAndDecoded() throws {
    let entropy = SeededEntropy.announced()
    for _ in 0..<200 {
      var result = SearchResult(
        rank: UInt32(truncatingIfNeeded: entropy.next()),
        record: entropy.uniform(below: 4) == 0 ? nil : Self.record(entropy))
      result.record?.site = "größer ≠ kleiner"
      #expect(try SearchResult(decoding: result.encoded()) == result)
    }
    #expect(try Empty(decoding: Empty().encoded()) == Empty())
  }

  /// The example in protobuf's encoding guide: field 1 with varint 150 is 08 96 01.
  @Test func theBytesAreProtobuf() throws {
    let result = SearchResult(rank: 150)
    #expect(result.encoded() == [0x08, 0x96, 0x01])
    let entry = MetadataEntry(key: "testing")
    #expect(entry.encoded() == [0x0a, 7] + Array("testing".utf8))
    // A field of a later version is skipped.
    #expect(try SearchResult(decoding: [0x08, 0x96, 0x01, 0xfa, 0x01, 0x01, 0x00]) == result)
  }

  /// protobuf's rules: the last case in the bytes counts, and a case of a later version is ignored.
  @Test func aOneofHasAtMostOneCase() throws {
    let commit = LogCommand(command: .commitRows(CommitRows(site: "main")), sequence: 7)
    let forget = LogCommand(command: .removeSlave(RemoveSlave(slave: "scs-1")))
    #expect(try LogCommand(decoding: commit.encoded()) == commit)
    #expect(try LogCommand(decoding: forget.encoded() + commit.encoded()) == commit)
    let both = try LogCommand(decoding: commit.encoded() + forget.encoded())
    #expect(both == LogCommand(command: forget.command, sequence: 7))
    // Field 31 is not defined yet.
    #expect(try LogCommand(decoding: [0xfa, 0x01, 0x00]) == LogCommand())
    // An empty message is a valid case.
    let empty = RaftMessage(body: .timeoutNow(Empty()))
    #expect(empty.encoded() == [0x4a, 0x00])
    #expect(try RaftMessage(decoding: [0x4a, 0x00]) == empty)
  }

  @Test func invalidBytesAreErrors() throws {
    let entropy = SeededEntropy.announced()
    let bytes = SearchResult(record: Self.record(entropy)).encoded()
    for end in 1..<bytes.count { _ = try? SearchResult(decoding: Array(bytes.prefix(end))) }
    for _ in 0..<3000 {
      var mutated = bytes
      for _ in 0...entropy.uniform(below: 4) {
        mutated[Int(entropy.uniform(below: UInt64(mutated.count)))] = UInt8(
          entropy.uniform(below: 256))
      }
      _ = try? SearchResult(decoding: mutated)
    }
    #expect(throws: WireError.malformed) { try SearchResult(decoding: [0x08]) }
    #expect(throws: WireError.notUTF8) { try MetadataEntry(decoding: [0x0a, 2, 0xff, 0xfe]) }
  }

  /// Two bytes of the message take much memory. The decoder limits its memory.
  @Test func amplificationIsBounded() {
    let bytes = bomb(2_000_000)
    #expect(throws: WireError.tooLarge(limitBytes: 1 << 20)) {
      try ListFilesReply(decoding: bytes, memoryLimitBytes: 1 << 20)
    }
  }

  /// A node that forwards a message must not need more memory than its sender.
  @Test func everyDecodedMessageCanBeEncoded() throws {
    // As many empty records as the decoder has memory for.
    var fits = 0
    var tooMany = 1 << 20
    while tooMany - fits > 100 {
      let count = (fits + tooMany) / 2
      if (try? ListFilesReply(decoding: bomb(count))) != nil {
        fits = count
      } else {
        tooMany = count
      }
    }
    let reply = try ListFilesReply(decoding: bomb(fits))
    #expect(reply.encoded() == bomb(fits))
  }

  /// A `ListFilesReply` with so many empty records.
  private func bomb(_ count: Int) -> [UInt8] {
    [UInt16](repeating: UInt16(0x0a).littleEndian, count: count).withUnsafeBytes { [UInt8]($0) }
  }

  @Test func everyMethodIsRegisteredOnce() {
    let all = registeredMethods + registeredSiteMethods
    let names = Set(all.map(\.name))
    #expect(names.contains(MasterCloudMethods.putObject.name))
    #expect(names.contains(KeyControlMethods.join.name))
    #expect(names.count == all.count)
  }

  /// All methods may be repeated except those that act again (docs/formats/wire.md, "Worth
  /// repeating").
  @Test func theSchemaDeclaresIdempotentMethods() {
    let unmarked = Set(
      (registeredMethods + registeredSiteMethods).filter { $0.idempotency == .unknown }
        .compactMap { $0.name.split(separator: "/").last })
    #expect(
      unmarked == [
        "Join", "RotateKeys", "RetireKeys", "WithdrawGrant", "CreateToken", "RevokeMember",
        "TakeEmergencyAccess", "OrderErasure", "ComparePacs",
      ])
    #expect(KeyControlMethods.rotateKeys.idempotency == .unknown)
    #expect(MasterCloudMethods.putObject.idempotency == .idempotent)
    #expect(SlaveCloudMethods.getShadow.idempotency == .noSideEffects)
  }

  /// The committed C and Swift files must match the schemas.
  @Test func generatedCodeIsFresh() async throws {
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent()
    let scratch = try TemporaryDirectory("generated")
    try await run("/bin/bash", [root.path + "/Protos/generate.sh", scratch.path])
    // The descriptors of this program come from the committed C files, which are compared below.
    let generator = try #require(productsFolder()) + "/wiregen"
    let swift = ["Net/Messages", "Net/SiteMessages", "Learning/LearningMessages"].map {
      "Sources/\($0)/Generated"
    }
    let outputs = swift.map { scratch.path($0) }
    for folder in outputs {
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }
    try await run(generator, [root.path + "/Protos/reasons.md"] + outputs)
    for folder in swift {
      #expect(try files(scratch.path(folder)) == files("\(root.path)/\(folder)"))
    }
    for name in try files(scratch.path) {
      #expect(
        FileManager.default.contentsEqual(
          atPath: "\(root.path)/\(name)", andPath: scratch.path(name)),
        "\(name) is stale: run Protos/generate.sh")
    }
  }

  private func files(_ folder: String) throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: folder).filter { name in
      var isFolder: ObjCBool = false
      return FileManager.default.fileExists(atPath: "\(folder)/\(name)", isDirectory: &isFolder)
        && !isFolder.boolValue
    }.sorted()
  }

  private func run(_ program: String, _ arguments: [String]) async throws {
    let outcome = try await runProgram(program, arguments)
    #expect(outcome.status == 0, "\(program) \(arguments)")
  }
}
