import Base
import Messages
import Secrets
import Simulator
import SiteMessages
import TestScheduling
import Testing

@testable import Gateway

extension SimulatedDisk {
  /// Whether any file has this text.
  func has(_ text: String) -> Bool {
    paths.contains { content($0)?.firstRange(of: Array(text.utf8)) != nil }
  }

  /// Whether version 1.0.0-rc.1 would refuse to start with the spool on this disk.
  var stopsFormerVersion: Bool {
    paths.contains {
      SpoolEntry(name: $0.lastPathPart) != nil
        && status(of: $0 + ".refused", followingLinks: true)?.kind == .directory
    }
  }
}

@Suite(.calls) struct SpoolEncryptionTests {
  private let site = SealingKey()
  private let disk = SimulatedDisk()
  private static let chunk = SpoolCipher.chunkBytes

  private func open(_ disk: SimulatedDisk, enrolment: [UInt8] = [1]) throws -> Spool {
    try Spool("/spool", quotaBytes: 1 << 30, reserveBytes: 0, enrolment: enrolment, disk: disk)
  }

  private func answer(_ spool: Spool, as site: SealingKey) throws {
    for key in spool.keys.awaited {
      spool.keys.take(site.open(key.sealed, info: SpoolQuestion.sealInfo) ?? [], for: key.id)
    }
    try spool.keys.protect(with: site.publicKey)
  }

  private func add(_ bytes: [UInt8], to spool: Spool, piece: Int = 50_000) throws -> SpoolEntry {
    let draft = try Spool.Draft(in: spool)
    for start in stride(from: 0, to: bytes.count, by: piece) {
      try draft.append(Array(bytes[start...].prefix(piece)))
    }
    try draft.finish()
    return try draft.commit(.object, title: "CT", instanceUID: "1")
  }

  private func text(of entry: SpoolEntry, in spool: Spool) throws -> String {
    String(decoding: try spool.open(entry).read(at: 0, count: 1 << 20), as: UTF8.self)
  }

  @Test(arguments: [0, 1, chunk - 1, chunk, chunk + 1, 3 * chunk], [1000, chunk, 4 * chunk])
  func eachRangeIsReadAsItWasWritten(size: Int, piece: Int) throws {
    let spool = try open(disk)
    _ = try spool.recover()
    var random = SplitMix64(seed: 1)
    let bytes = random.bytes(size)
    let file = try spool.open(add(bytes, to: spool, piece: piece))
    #expect(file.sizeBytes == size)
    for offset in [0, 1, Self.chunk - 1, Self.chunk, size, size + 1] {
      for count in [0, 1, Self.chunk, 5 * Self.chunk] {
        let expected = Array(bytes.dropFirst(offset).prefix(count))
        #expect(try file.read(at: UInt64(offset), count: count) == expected, "\(offset) \(count)")
      }
    }
  }

  @Test func aChangedOrShortenedFileIsNeverRead() throws {
    let spool = try open(disk)
    _ = try spool.recover()
    let entry = try add([UInt8](repeating: 7, count: 2 * Self.chunk + 100), to: spool)
    let path = spool.path(entry.name + Spool.sealedEnding)
    let whole = try #require(disk.content(path))
    let second = Int(SpoolCipher.offset(ofChunk: 1))
    let third = Int(SpoolCipher.offset(ofChunk: 2))
    var versions = [0, 10, second, second + 16, third, third + 16, whole.count - 1].map {
      Array(whole.prefix($0))
    }
    for at in [0, 5, 30, 40, second, whole.count - 1] {
      versions.append(whole)
      versions[versions.count - 1][at] ^= 1
    }
    let header = whole[..<SpoolCipher.headerBytes]
    let first = whole[SpoolCipher.headerBytes..<second]
    versions.append(Array([header, whole[second..<third], first, whole[third...]].joined()))
    for version in versions {
      disk.setContent(path, version)
      #expect(throws: DiskError.self) { try text(of: entry, in: spool) }
    }
  }

  @Test(arguments: CrashModel.allCases)
  func noPowerFailureLosesAKeyWhileItIsSealed(model: CrashModel) throws {
    var random = SplitMix64(seed: 2)
    for point in 0... {
      let disk = SimulatedDisk()
      let spool = try open(disk)
      _ = try spool.recover()
      var count = 1
      _ = try add(Array("Albers".utf8), to: spool)
      disk.cutPower(atOperation: disk.operations + point)
      let run = Result {
        try answer(spool, as: site)
        _ = try add(Array("Albers".utf8), to: spool)
        count += 1
      }
      let after = disk.afterCrash(model, &random)
      let reopened = try open(after)
      let found = try reopened.recover()
      try answer(reopened, as: site)
      #expect(found.count >= count && after.stopsFormerVersion, "\(point)")
      for entry in found { #expect(try text(of: entry, in: reopened) == "Albers", "\(point)") }
      #expect(!after.paths.contains { $0.hasSuffix(".bare") }, "\(point)")
      if case .success = run { break }
    }
  }

  @Test func onlyTheSiteOpensAnEarlierRunAlsoAfterANewEnrolment() throws {
    let first = try open(disk)
    _ = try first.recover()
    try answer(first, as: site)
    let entry = try add(Array("Albers".utf8), to: first)

    let restarted = try open(disk.copy())
    #expect(try restarted.recover().map(\.isLocked) == [true] && !restarted.keys.hasBareKey)
    #expect(throws: DiskError.self) { try text(of: entry, in: restarted) }

    let moved = disk.copy()
    let elsewhere = try open(moved, enrolment: [2])
    _ = try elsewhere.recover()
    #expect(elsewhere.keys.hasBareKey, "it must not seal for a site that it may have left")
    try answer(elsewhere, as: SealingKey())
    #expect(throws: DiskError.self) { try text(of: entry, in: elsewhere) }

    let back = try open(moved.copy(), enrolment: [3])
    _ = try back.recover()
    try answer(back, as: site)
    #expect(try text(of: entry, in: back) == "Albers")
  }

  /// A spool as version 1.0.0-rc.1 leaves it.
  private func formerSpool() throws -> SimulatedDisk {
    let disk = SimulatedDisk()
    for folder in ["/spool", "/spool-commitments"] { try disk.createDirectories(folder) }
    let files = [
      "spool/1_41_aa_object": "Albers 1", "spool/2_41_bb_object": "Albers 2",
      "spool/2_41_bb_object.refused": "Albers is too large", "spool/3_41_cc_query": "Albers 3",
      "spool-commitments/4_41_dd_request": "Albers 4", "spool/5.part": "Albers",
      "spool/6_41_ee_object.refused": "Albers", "spool-commitments/.sfmedir-1.part": "Albers",
    ]
    for (name, text) in files { try disk.write(Array(text.utf8), to: "/" + name) }
    return disk
  }

  @Test(arguments: CrashModel.allCases)
  func aFormerSpoolIsTakenOverThroughEachPowerFailure(model: CrashModel) throws {
    var random = SplitMix64(seed: 3)
    for point in 0... {
      let disk = try formerSpool()
      disk.cutPower(atOperation: disk.operations + point)
      _ = try? open(disk).recover()
      let isDone = !disk.isWithoutPower
      let after = disk.afterCrash(model, &random)
      let isIntact = after.content("/spool/1_41_aa_object") == Array("Albers 1".utf8)
      #expect(isIntact || after.stopsFormerVersion, "\(point)")
      let spool = try open(after)
      let found = try spool.recover()
      #expect(try found.map { try text(of: $0, in: spool) } == (1...4).map { "Albers \($0)" })
      #expect(found.map(\.refusal) == [nil, "Albers is too large", nil, nil], "\(point)")
      #expect(!after.has("Albers") && after.stopsFormerVersion, "\(point)")
      try spool.remove(found)
      #expect(!after.stopsFormerVersion && spool.usedBytes == 0, "\(point)")
      if isDone { break }
    }
  }

  @Test func thePlainBytesAreOverwritten() throws {
    let disk = try formerSpool()
    let file = try disk.open("/spool/1_41_aa_object", mode: .readOnly)
    _ = try open(disk).recover()
    #expect(try file.read(at: 0, count: 99) == [UInt8](repeating: 0, count: 8))
  }

  @Test func onAFullDiskAFormerSpoolIsStillHandedOver() throws {
    let disk = try formerSpool()
    disk.limitCapacity(0)
    let spool = try open(disk)
    let found = try spool.recover()
    #expect(spool.plainCount == 4 && found[1].refusal == "Albers is too large")
    #expect(try text(of: found[0], in: spool) == "Albers 1")
    try spool.remove(found)
    #expect(spool.plainCount == 0 && !disk.has("Albers"))
  }
}
