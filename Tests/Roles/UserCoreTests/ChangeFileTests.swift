import Base
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore

/// The readable part of the index on disk is always a valid earlier state.
@Suite(.calls) struct ChangeFileTests {
  private static func changes(_ number: UInt8, startsAgain: Bool = false) -> ObjectChanges {
    let change = ObjectChange(
      objectID: [UInt8](repeating: number, count: 16),
      record: ObjectRecord(site: String(repeating: "o", count: 3 * Int(number))))
    return ObjectChanges(startsAgain: startsAgain, changes: [change], files: UInt64(number))
  }

  private static let written = [changes(1, startsAgain: true), changes(2), changes(3)]

  private func write(_ folder: TemporaryDirectory) throws {
    let file = try ChangeFile(path: folder.path("index"))
    #expect(try file.next() == nil)
    for changes in Self.written { try file.append(changes) }
  }

  private func all(_ file: ChangeFile) throws -> [ObjectChanges] {
    var all: [ObjectChanges] = []
    while let changes = try file.next() { all.append(changes) }
    return all
  }

  @Test func truncatedFilesContinueAfterTheLastWholeRecord() throws {
    let folder = try TemporaryDirectory()
    try write(folder)
    let bytes = try folder.read("index")
    for count in 0...bytes.count {
      try folder.write("torn", Array(bytes[..<count]))
      let file = try ChangeFile(path: folder.path("torn"))
      let whole = try all(file)
      #expect(whole == Array(Self.written[..<whole.count]), "\(count) bytes")
      #expect((whole.count == 3) == (count == bytes.count))
      try file.append(Self.changes(9))
      #expect(try all(ChangeFile(path: folder.path("torn"))) == whole + [Self.changes(9)])
    }
  }

  @Test func damageEndsTheFileAtTheDamagedRecord() throws {
    let folder = try TemporaryDirectory()
    try write(folder)
    let bytes = try folder.read("index")
    for position in bytes.indices {
      var damaged = bytes
      damaged[position] ^= 0x40
      try folder.write("damaged", damaged)
      let whole = try all(ChangeFile(path: folder.path("damaged")))
      #expect(whole.count < 3 && whole == Array(Self.written[..<whole.count]), "byte \(position)")
    }
  }

  @Test func newListingsReplaceTheFile() throws {
    let folder = try TemporaryDirectory()
    try write(folder)
    let path = folder.path("index")
    let file = try ChangeFile(path: path)
    _ = try all(file)
    try file.append(Self.changes(7, startsAgain: true))
    #expect(try all(ChangeFile(path: path)) == [Self.changes(7, startsAgain: true)])
  }

  /// If changes followed a gap, the reader would assume that it has the missing ones.
  @Test func nothingIsWrittenAfterAGap() throws {
    let folder = try TemporaryDirectory()
    let disk = FillableDisk()
    let file = try ChangeFile(path: folder.path("index"), disk: disk)
    try file.append(Self.written[0])
    disk.isFull = true
    #expect(throws: DiskError.self) { try file.append(Self.written[1]) }
    disk.isFull = false
    try file.append(Self.written[2])
    #expect(try all(ChangeFile(path: folder.path("index"))) == [Self.written[0]])
    try file.append(Self.changes(7, startsAgain: true))
    try file.append(Self.changes(8))
    #expect(try all(ChangeFile(path: folder.path("index"))).map(\.files) == [7, 8])
  }

  @Test func restartsRequestOnlyLaterChanges() async throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("index")
    let first = try UserFixture(indexPath: path)
    var ids: [FileID] = []
    for index in 0..<3 { ids.append(try await first.store(TestImages.png(index))) }
    #expect(try await first.search(TestImages.png(0)).results.count == 3)
    try await first.remove(ids[0])
    ids.append(try await first.store(TestImages.png(3)))
    let second = try UserFixture(indexPath: path, network: first.network, node: "mu-2")
    let results = try await second.search(TestImages.png(3)).results
    #expect(Set(results.map(\.fileID)) == Set(ids[1...].map(\.bytes)))
    #expect(second.changeRequests.map { $0.position?.index ?? 0 > 0 } == [false, true])
    await second.stop()
    await first.stop()
  }

  @Test func indexOnDiskAnswersWithoutMasters() async throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("index")
    let first = try UserFixture(indexPath: path)
    for index in 0..<3 { try await first.store(TestImages.png(index)) }
    _ = try await first.search(TestImages.png(0))
    first.master.fail(
      MasterCloudMethods.streamChanges,
      with: Array(repeating: RPCError(.unavailable, "asleep"), count: 10))
    let second = try UserFixture(indexPath: path, network: first.network, node: "mu-2")
    // Until the file has been read, searches use codes.
    await eventually {
      let before = second.searches.count
      let answer = try? await second.search(TestImages.png(1))
      guard let answer, second.searches.count == before else { return false }
      return answer.results.count == 3 && answer.results[0].likeness == .samePicture
        && answer.summary.problem.contains("asleep")
    }
    await second.stop()
    await first.stop()
  }
}
