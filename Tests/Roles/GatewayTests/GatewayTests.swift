import Base
import Dicom
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import DicomNetwork
@testable import Gateway

@Suite(.calls) struct GatewayTests {
  private let outage = RPCError(.unavailable, "no master")
  private let tooLarge = RPCError(.fileTooLarge, "too large")

  @Test func objectsSurviveAnOutageAndACrashUnchanged() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.siteError = outage }
      let newest = slice(1, pixels: 600_000)
      try await hospital.send([slice(1), slice(2), newest])
      try await hospital.restart()
      await eventually { !hospital.gateway.status.problems.isEmpty }
      let remarks = try await hospital.gateway.purge(through: 0)
      #expect(remarks.first?.contains("3 waiting objects") == true)
      hospital.change { $0.siteError = nil }
      await eventually { hospital.gateway.status.waitingObjects == 0 }
      #expect(hospital.state.stored == ["3.1": newest.bytes, "3.2": slice(2).bytes])
      #expect(hospital.state.audit == ["received objects 3 from PACS at 127.0.0.1 to SFMEDIR"])
      #expect(try await hospital.gateway.purge(through: 0).isEmpty)
    }
  }

  @Test func aSeriesGoesInOneStreamAndOnlyFailedObjectsGoAgain() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.failures = ["3.2": tooLarge, "3.4": RPCError(.readerLost, "lost")] }
      try await hospital.forwardAtOnce((1...5).map { slice($0) })
      #expect(hospital.state.streams == [5, 1, 1, 1, 1, 1, 1, 1])
      #expect(hospital.state.stored.keys.sorted() == ["3.1", "3.3", "3.5"])
      #expect(hospital.gateway.status.refusedObjects == 2)
    }
  }

  @Test func anObjectThatBreaksItsStreamIsRefusedWithoutItsSeries() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.poison = "3.6" }
      try await hospital.forwardAtOnce((1...12).map { slice($0) })
      #expect(hospital.state.stored.count == 11 && hospital.gateway.status.refusedObjects == 1)
      #expect(hospital.state.streams.last == 6)
    }
  }

  @Test func objectsWaitForTheUpgradeOfTheCluster() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.siteError = RPCError(.levelTooLow, "run 'sfmedir admin upgrade'") }
      try await hospital.send([slice(1)])
      // An object that fails for no known reason is refused after 8 streams.
      await eventually { hospital.state.streams.count > 9 }
      let status = hospital.gateway.status
      #expect((status.waitingObjects, status.refusedObjects) == (1, 0))
      #expect(status.problems.contains { $0.contains("admin upgrade") })
      hospital.change { $0.siteError = nil }
      await eventually { hospital.state.stored.count == 1 }
    }
  }

  @Test func aDroppedObjectIsNotCountedAsStored() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.erased = ["3.1"] }
      for number in 1...3 {
        try await hospital.send([slice(number)])
        await eventually { hospital.gateway.status.waitingObjects == 0 }
      }
      let status = hospital.gateway.status
      #expect((status.receivedObjects, status.storedObjects, status.droppedObjects) == (3, 2, 1))
    }
  }

  @Test func aFullSpoolAnswersA700() async throws {
    try await Hospital.run("spool_mib = 1") { hospital in
      await #expect(throws: AssociationError.status(.outOfResources)) {
        try await hospital.send([slice(1, pixels: 1_500_000)])
      }
      #expect(hospital.gateway.status.problems.count == 1)
      await eventually { hospital.gateway.status.spoolBytes == 0 }
      try await hospital.send([slice(2)])
    }
  }

  @Test(arguments: [Reason.fileTooLarge, .readerLost])
  func refusedObjectsStayUntilRetriedDiscardedOrReplaced(reason: Reason) async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.siteError = RPCError(.internalError, "no", reason: reason) }
      try await hospital.send([slice(1), slice(2), slice(3)])
      await eventually { hospital.gateway.status.refusedObjects == 3 }
      hospital.change { $0.siteError = nil }
      try await hospital.restart()
      let first = try #require(hospital.gateway.status.refused.first)
      #expect(first.reason.contains(reason.rawValue))
      let forwarder = hospital.gateway.services.forwarder
      #expect(try await forwarder.discard([first.number]) == 1)
      try await hospital.send([slice(2)])
      #expect(forwarder.retry([]) == 1)
      await eventually { hospital.gateway.status.spoolBytes == 0 }
      #expect(hospital.state.stored == ["3.2": slice(2).bytes, "3.3": slice(3).bytes])
    }
  }

  @Test func waitingObjectsAreNamedAndCanBeDiscarded() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.siteError = outage }
      try await hospital.send((1...6).map { slice($0) })
      await eventually {
        hospital.gateway.status.waiting.first?.reason.contains("no master") == true
      }
      let numbers = hospital.gateway.status.waiting.map(\.number)
      let forwarder = hospital.gateway.services.forwarder
      #expect(try await forwarder.discard([]) == 0)
      #expect(try await forwarder.discard([numbers[0], numbers[5]]) == 2)
      hospital.change { $0.siteError = nil }
      await eventually { hospital.gateway.status.spoolBytes == 0 && forwarder.isIdle }
      #expect(hospital.state.stored.keys.sorted() == ["3.2", "3.3", "3.4", "3.5"])
    }
  }

  @Test func onlyTheSameBytesReplaceARefusedObject() async throws {
    try await Hospital.run { hospital in
      for (error, sizes) in [(tooLarge, [8, 6, 8]), (nil, [2])] as [(RPCError?, [Int])] {
        hospital.change { $0.siteError = error }
        try await hospital.send(sizes.map { slice(1, pixels: $0) })
        await eventually { hospital.gateway.status.waitingObjects == 0 }
        try await hospital.restart()
        #expect(hospital.gateway.status.refusedObjects == 2)
      }
    }
  }

  @Test func refusedObjectsLeaveRoomForOtherSenders() async throws {
    try await Hospital.run("spool_mib = 1") { hospital in
      hospital.change { $0.siteError = tooLarge }
      var accepted: [Bool] = []
      for (number, size) in [400, 200, 120, 120, 120].enumerated() {
        accepted.append((try? await hospital.send([slice(number, pixels: size * 1000)])) != nil)
        await eventually { hospital.gateway.status.waitingObjects == 0 }
      }
      #expect(accepted == [true, false, true, true, false])
      let forwarder = hospital.gateway.services.forwarder
      try forwarder.checkRoom(for: 120_000, from: "CT")
      #expect(try await forwarder.discard([]) == 3)
      try await hospital.send([slice(9, pixels: 400_000)])
    }
  }

  @Test func theLogSaysHowToAdmitARejectedCaller() async throws {
    try await Hospital.run { hospital in
      for (title, called, reason, advice) in [
        ("MR", "SFMEDIR", Rejection.unknownCaller, "title = 'MR' from = ['127.0.0.1']"),
        ("FAR", "SFMEDIR", .unknownCaller, "add '127.0.0.1' to 'from'"),
        ("CT", "OTHER", .unknownCalledTitle, "call the title SFMEDIR"),
        ("CT", "SIMILAR", .unknownCalledTitle, "set 'purpose'"),
      ] {
        await #expect(throws: AssociationError.rejected(reason)) {
          try await hospital.call(from: title, to: called)
        }
        #expect(hospital.log.contains(advice))
      }
    }
  }

  @Test func networksMatchTheirAddressesOnly() {
    for (network, host, matches) in [
      ("10.1.0.0/16", "::ffff:10.1.2.3", true), ("10.1.0.0/16", "10.2.0.1", false),
      ("0.0.0.0/0", "::1", false), ("::/0", "fd00::1", true), ("::/0", "", false),
    ] { #expect(Network(network)?.contains(host) == matches) }
    for text in ["", "pacs", "beef", "10.0.0.1/33", "10.0.0.1/"] { #expect(Network(text) == nil) }
  }

  @Test func silentConnectionsTakeNoPlaceOfAnAssociation() async throws {
    try await Hospital.run("maximum_associations = 1") { hospital in
      let silent = try (0..<ListeningPort.maximumUnadmitted + 5).map { _ in
        try PlainClient(port: hospital.address.port)
      }
      try await hospital.call { _ in
        await #expect(throws: AssociationError.rejected(.tryLater)) { try await hospital.call() }
      }
      withExtendedLifetime(silent) {}
    }
  }

  @Test func commitmentAttestsOnlyWhatTheMastersHave() async throws {
    try await Hospital.run { hospital in
      /// The failure reasons of instances 1 to 3.
      func ask(as title: String = "PACS") async throws -> [Int] {
        try await hospital.commitment(of: [1, 2, 3], as: title)
      }
      try await hospital.send((1...3).map { slice($0) })
      #expect(try await ask() == [])
      // One file is removed, and the correction of another is refused.
      hospital.change {
        $0.stored["3.1"] = nil
        $0.siteError = tooLarge
      }
      try await hospital.send([slice(2, pixels: 4)])
      #expect(try await ask() == [0x112, 0x110])
      hospital.change { $0.siteError = outage }
      #expect(try await ask() == [0x110, 0x110, 0x110])
      await #expect(throws: AssociationError.unsupported(Syntax(SOPClass.commitment))) {
        try await ask(as: "CT")
      }
    }
  }

  @Test func aRequestForCommitmentOutlastsAPowerFailure() async throws {
    try await Hospital.run { hospital in
      hospital.change { $0.siteError = outage }
      try await hospital.send([slice(1)])
      var request = DataSet([.transactionUID: "7"])
      request.set(
        .referencedInstances,
        items: [DataSet([.referencedClassUID: privateClass, .referencedInstanceUID: "3.1"])])
      try await hospital.call(SOPClass.commitment) {
        try await $0.call(Command(.action, Syntax(SOPClass.commitment)), request)
      }
      try await hospital.restart()
      hospital.change { $0.siteError = nil }
      await eventually { !hospital.state.reports.isEmpty }
      #expect(hospital.state.reports.map { $0.items(.referencedInstances).count } == [1])
      await eventually { !hospital.disk.paths.contains { $0.contains("_request") } }
    }
  }

  @Test func aStudyGetsOneAnswerWhichIsNeverStored() async throws {
    try await Hospital.run("purpose = 'teaching'", quietTime: .seconds(600)) { hospital in
      try await hospital.send([slice(3), slice(1), slice(2)], to: "SIMILAR")
      hospital.change { $0.rejections = 2 }
      try await hospital.restart("purpose = 'teaching'")
      await eventually { hospital.gateway.status.waitingQueries == 0 }
      let answers = Array(hospital.state.archived.values)
      #expect(answers.map { $0.string(.studyUID) } == ["1"])
      for title in ["SFMEDIR", "SIMILAR"] { try await hospital.send(answers, to: title) }
      await eventually { hospital.gateway.status.spoolBytes == 0 }
      #expect(hospital.state.queries == ["3.2 teaching, asked by PACS"])
      #expect(hospital.state.stored.isEmpty)
    }
  }

  @Test func syncMovesOnlyWhatIsMissing() async throws {
    try await Hospital.run { hospital in
      hospital.change {
        $0.archived = ["3.1": slice(1), "3.2": slice(2), "3.3": slice(3)]
        $0.stored = ["3.2": slice(2).bytes]
      }
      var counts: [[UInt64]] = []
      for kind in [ComparisonKind.list, .fetch, .fetch] {
        counts += try await hospital.sync(kind).map {
          [$0.instances, $0.missing, $0.fetched]
        }
      }
      #expect(counts == [[3, 2, 0], [3, 2, 2], [3, 0, 0]])
    }
  }

  @Test func aVerifiedSendFindsADamagedCopyAndDoesNotStoreIt() async throws {
    try await Hospital.run { hospital in
      let services = hospital.gateway.services
      func send(_ object: DataSet, _ syntax: String) async throws -> Bool {
        let draft = try Spool.Draft(in: services.context.spool)
        try draft.finish(with: object.file(transferSyntax: syntax))
        return try await services.verifyingSender.send(
          draft.content, to: services.context.settings.pacsPeers[0]
        ).sameBytes
      }
      #expect(try await send(slice(1), TransferSyntax.implicitLittleEndian))
      let isSame = try await send(slice(2), TransferSyntax.explicitLittleEndian)
      #expect(!isSame)
      hospital.change { $0.archived["3.1"]?.set(.issuer, "added") }
      #expect(try await !send(slice(1), TransferSyntax.implicitLittleEndian))
      hospital.change { $0.archived["3.1"]?.set(.pixelData, bytes: [0, 0x20]) }
      let error = await rpcError { try await send(slice(1), TransferSyntax.implicitLittleEndian) }
      #expect(error?.reason == .pacsDiffers && error?.message.contains("the pixels") == true)
      await eventually { hospital.gateway.status.spoolBytes == 0 }
      #expect(hospital.state.stored.isEmpty)
    }
  }
}
