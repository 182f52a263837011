import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Corrections and removals stay in force.
@Suite(.calls, .teardown) struct TombstoneTests {
  private let fixture: OwnerFixture
  private let gateway: OwnerFixture
  private let left = slice(1, [.seriesDescription: "left"])
  private let right = slice(1, [.seriesDescription: "right"])

  init() throws {
    fixture = try OwnerFixture()
    gateway = try fixture.called(by: .gateway, "pacs-1")
  }

  /// Lets the owner see the cluster with or without its removed copies.
  private func pretend(expired: Bool = false) {
    fixture.master.alter(MasterCloudMethods.lookup) { reply in
      for at in reply.records.indices where expired {
        reply.records[at].files.removeAll { $0.removedAtMilliseconds > 0 }
      }
    }
  }

  @discardableResult
  private func send(_ set: DataSet, _ header: StoreHeader, by sender: OwnerFixture? = nil)
    async throws -> StoreReply
  {
    var header = header
    header.fileName = "a.dcm"
    header.fileBytes = UInt64(set.file().count)
    let call = try await (sender ?? fixture).client.open(ImageOwnerMethods.store, .generous)
    try await call.send(header)
    try await call.send(bulk: set.file())
    try await call.finishSending()
    return try await call.receiveOnly()
  }

  private func rows() async throws -> Int {
    let request = ReadRowsRequest(selection: .type(Tombstones.rowType.number))
    return try await fixture.owner.rows.read(request, .background()).rows.count
  }

  @Test(arguments: [true, false])
  func aReplacedVersionStaysOutAfterItsCopyHasExpired(inFormatOne: Bool) async throws {
    try await fixture.store(left)
    let present = try await fixture.store(right).fileID
    if inFormatOne { try await fixture.forgetTombstones() }
    #expect(try await gateway.store(left.implicitFile).droppedReason == "InstanceReplaced")
    if inFormatOne { try await fixture.pass("tombstones") }
    pretend(expired: true)
    for sender in [fixture, gateway, try fixture.called(by: .web, "web-1")] {
      for file in [left.file(), left.implicitFile, left.compressedWithLoss.file()] {
        let reply = try await sender.store(file)
        #expect(reply.droppedReason == "InstanceReplaced" && reply.fileID.isEmpty)
      }
    }
    #expect(try await fixture.listed().map(\.fileID) == [present])
  }

  @Test(arguments: [true, false])
  func aRefusedCorrectionIsNotDroppedAfterTheRemovalOfItsRival(removesStudy: Bool) async throws {
    let stored = try await fixture.store(left)
    let lossy = right.compressedWithLoss.file()
    #expect(await gateway.refusal(lossy)?.message.contains("'sfmedir upload'") == true)
    try await fixture.remove(removesStudy ? stored.studyID : stored.fileID)
    #expect(await gateway.refusal(lossy)?.reason == .lossyCorrection)
    #expect(
      try await gateway.store(left.compressedWithLoss.file()).droppedReason == "InstanceRemoved")
    #expect(try await fixture.store(lossy).dropped == "")
  }

  @Test func aCopyIsNotDroppedBesideARemovedOneThatIsLost() async throws {
    let id = try await fixture.store(left).fileID
    fixture.master.alter(try #require(FileID(id))) { $0.files[0].sealed = nil }
    try await fixture.remove(id)
    #expect(await gateway.refusal(right.file())?.code == .invalidArgument)
  }

  @Test func onlyAPersonBringsAReplacedVersionBack() async throws {
    let first = try await fixture.store(left).fileID
    try await fixture.store(right)
    let refusal = await refusalOf { try await send(left, .init(bringsBack: true), by: gateway) }
    #expect(refusal?.code == .permissionDenied)
    #expect(try await send(left, .init(bringsBack: true)).fileID == first)
    #expect(try await fixture.store(right).droppedReason == "InstanceReplaced")
  }

  @Test func anUndoOfSeveralCorrectionsLetsAPersonUploadEachAgain() async throws {
    let first = try await fixture.store(left).fileID
    try await gateway.store(right)
    try await gateway.store(slice(1, [.seriesDescription: "both"]))
    try await fixture.undo(ChangeSelection(person: "pacs-1"))
    #expect(try await gateway.store(right.implicitFile).droppedReason == "InstanceRemoved")
    #expect(try await fixture.store(right).removedIDs == [first])
  }

  @Test(arguments: [true, false])
  func aRemovedStudyKeepsAlsoUnseenInstancesOfGatewaysOut(inFormatOne: Bool) async throws {
    let stored = try await fixture.store(all: [slice(1).file(), slice(2).file()])[0]
    let removal = try await fixture.remove(stored.studyID)
    if inFormatOne { try await fixture.forgetTombstones() }
    let others = [slice(1), slice(3), slice(4, [.seriesUID: "1.7"])]
    for expired in [false, true] {
      if expired {
        pretend()
        try await fixture.pass("tombstones")
        pretend(expired: true)
      }
      for set in others { #expect(try await gateway.store(set).droppedReason == "InstanceRemoved") }
      let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.3"])
      let states = try await gateway.ask(ImageOwnerMethods.checkInstances, question).instances
      #expect(states.map(\.removed) == [true, false])
      #expect(
        try await gateway.ask(ImageOwnerMethods.checkInstances, .init(studyUid: "1.2.1")).removed)
    }
    pretend()
    try await fixture.undo(removal.command)
    for set in others { #expect(try await gateway.store(set).dropped == "") }
    #expect(try await fixture.listed().count == 4)
  }

  @Test(arguments: [true, false])
  func theRemovalOfOneFileKeepsOnlyItsInstanceOut(inFormatOne: Bool) async throws {
    try await fixture.remove(fixture.store(left).fileID)
    if inFormatOne { try await fixture.forgetTombstones() }
    #expect(try await gateway.store(right).droppedReason == "InstanceRemoved")
    #expect(await gateway.refusal(slice(shade: 2).file())?.reason == .instanceConflict)
    #expect(try await gateway.store(slice(2)).dropped == "")
    #expect(try await fixture.store(right).dropped == "")
    #expect(try await gateway.store(left.implicitFile).droppedReason == "InstanceRemoved")
  }

  @Test(arguments: [true, false])
  func anInstanceReturnsWhenItsRejectionNoteIsRemoved(inFormatOne: Bool) async throws {
    try await gateway.store(all: [slice(1).file(), slice(2).file()])
    let rejection = try await gateway.store(note)
    if inFormatOne { try await fixture.forgetTombstones() }
    try await fixture.remove(rejection.fileID)
    #expect(try await gateway.store(slice(1)).dropped == "")
  }

  @Test(arguments: [slice().file(), TestImages.png()])
  func aCommitThatStallsDuringARemovalStoresNothing(file: [UInt8]) async throws {
    try await fixture.race(at: MasterCloudMethods.putObject) {
      let reply = try await fixture.store(file)
      #expect(reply.droppedReason == "InstanceRemoved")
    } with: {
      try await fixture.remove(fixture.store(file).fileID)
    }
    #expect(try await fixture.listed().isEmpty)
    #expect(try await fixture.store(file).dropped == "")
  }

  @Test func aLaterCallOfAnEarlierUploadStoresNoRemovedFile() async throws {
    let began = try await fixture.ask(ImageOwnerMethods.checkFiles, .init()).timeMilliseconds
    let repeated = StoreHeader(command: Array(repeating: 0xAA, count: 16))
    try await fixture.remove(send(left, repeated).fileID)
    for header in [repeated, StoreHeader(beganAtMilliseconds: began)] {
      #expect(try await send(left, header).droppedReason == "InstanceRemoved")
    }
  }

  @Test func manyFilesShareFewRows() async throws {
    func series(_ name: String) -> [[UInt8]] {
      (1...140).map { slice($0, [.seriesDescription: name]).file() }
    }
    let series0 = try await fixture.store(all: series("left"))[0].seriesID
    for part in series("right").parts(of: 35) { try await fixture.store(all: part) }
    try await fixture.remove(series0)
    #expect(try await rows() == 3)
    pretend(expired: true)
    let replies = try await gateway.store(all: series("left") + series("right"))
    let expected = ["InstanceReplaced", "InstanceRemoved"].flatMap { repeatElement($0, count: 140) }
    #expect(replies.map(\.droppedReason) == expected)
  }

  @Test func theAuditShowsNoDroppedOrRefusedFileAsStored() async throws {
    let old = try await fixture.store(left).fileID
    try await fixture.store(right)
    let earlier = fixture.network.audit.events.count
    try await fixture.store(all: [left.file(), slice(shade: 2).file()])
    let events = fixture.network.audit.events.dropFirst(earlier)
    let dropped = try #require(events.first { $0.action == "dropped files" })
    #expect(dropped.files == [old] && dropped.detail == "1 file: InstanceReplaced")
    #expect(events.first { $0.action == "refused files" }?.detail == "1 file: InstanceConflict")
    #expect(events.allSatisfy { $0.action != ImageOwnerMethods.store.name || $0.files.isEmpty })
  }

  // MARK: Random sequences

  /// What should be known about one instance. A version is a number.
  private struct Model {
    var present: Int?
    var departures: [Int: Departure] = [:]

    /// Returns the expected reason for a drop, or an empty text.
    mutating func send(_ version: Int, fromGateway: Bool) -> String {
      if version == present { return "" }
      if departures[version] == .replaced { return "InstanceReplaced" }
      let isRemoved = present == nil ? !departures.isEmpty : departures[version] == .removed
      if fromGateway, isRemoved { return "InstanceRemoved" }
      change(to: version, .replaced)
      return ""
    }

    mutating func change(to version: Int?, _ departure: Departure) {
      if let present { departures[present] = departure }
      if let version { departures[version] = nil }
      present = version
    }
  }

  @Test(arguments: [true, false])
  func randomVersionsRemovalsAndUndosAgreeWithAModel(inFormatOne: Bool) async throws {
    let entropy = SeededEntropy.announced()
    func draw(_ count: Int) -> Int { Int(entropy.next() % UInt64(count)) }
    var models = [Model](repeating: Model(), count: 3)
    var files = [[UInt8]](repeating: [], count: models.count)
    var last: (command: [UInt8], instance: Int, former: Int?)?
    for step in 0..<70 {
      let at = draw(models.count)
      let former = models[at].present
      let kind = draw(8)
      if inFormatOne, step == 35 { try await fixture.forgetTombstones() }
      if kind == 0, former != nil {
        last = (try await fixture.remove(files[at]).command, at, former)
        models[at].change(to: nil, .removed)
      } else if kind == 1, let change = last.take() {
        try await fixture.undo(change.command)
        models[change.instance].change(to: change.former, .removed)
      } else {
        let version = draw(4)
        let isGateway = draw(2) == 0
        let set = slice(at, [.seriesDescription: "\(version)", .retrieveTitle: "PACS\(draw(3))"])
        let header = StoreHeader(command: [0xA0] + entropy.bytes(15))
        let reply = try await send(set, header, by: isGateway ? gateway : fixture)
        let expected = models[at].send(version, fromGateway: isGateway)
        try #require(reply.failure == nil && reply.droppedReason == expected, "step \(step)")
        #expect(reply.existed == (version == former))
        if models[at].present != former { last = (header.command, at, former) }
      }
      let listed = try await fixture.listed()
      for at in models.indices {
        let file = listed.first { $0.metadata?.dicom?.instanceUid == "1.2.3.\(at)" }
        let version = file?.metadata?.dicom.flatMap { Int($0.seriesDescription) }
        try #require(version == models[at].present, "step \(step)")
        files[at] = file?.fileID ?? []
      }
    }
  }
}

extension DicomTag {
  fileprivate static let retrieveTitle = DicomTag(0x0008, 0x0054, .ae)
}
