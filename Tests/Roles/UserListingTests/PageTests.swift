import Base
import Cases
import Dicom
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// Lists whose pages come from two users' daemons, whose indexes have numbered the series in
/// different orders.
@Suite(.calls) struct PageTests {
  private let first: UserFixture
  private let second: UserFixture
  /// The file of each series, in the order of a list. Even patients have CT.
  private let stored: [(id: FileID, patient: Int)]

  init() async throws {
    first = try UserFixture()
    let dates = ["", "20240301", "20240302", "20240303"]
    var stored: [(id: FileID, patient: Int)] = []
    for (date, count) in zip(dates, [5, 1, 10, 2]) {
      for _ in 0..<count {
        let patient = stored.count + 1
        let modality = patient.isMultiple(of: 2) ? "CT" : "MR"
        let file = try scan(patient, patient: patient, [.studyDate: date, .modality: modality])
        stored.insert((try await first.store(file), patient), at: 0)
        // The first index gets the series one by one, and the second all at once.
        _ = try await first.series()
      }
    }
    self.stored = stored
    second = try UserFixture(network: first.network, node: "mu-2")
  }

  private func site(at fixture: UserFixture) throws -> Site {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .reader, "anna")
    let person = try #require(Identity(uri: "sfmedir://test/main/reader/anna"))
    return Site(of: person, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel }
  }

  private func stop() async { await first.network.stop([first.server, second.server]) }

  /// Asks the daemons in turn, and calls `between` with each page.
  private func list(
    _ filter: SeriesFilter, limit: UInt32, between: ([FileID]) async throws -> Void = { _ in }
  ) async throws -> [FileID] {
    var sites = [try site(at: first), try site(at: second)]
    var request = ListSeriesRequest(filter: filter, limit: limit)
    var listed: [FileID] = []
    repeat {
      let reply = try await sites[0].list(request)
      let page = reply.series.compactMap { FileID($0.central?.fileID ?? []) }
      try #require(page.count == limit || reply.nextCursor.isEmpty)
      try await between(page)
      listed += page
      request.cursor = reply.nextCursor
      sites.reverse()
    } while !request.cursor.isEmpty && listed.count <= stored.count
    return listed
  }

  @Test func eitherDaemonContinuesAList() async throws {
    var period = SeriesFilter()
    period.since = 20_240_301
    period.until = 20_240_302
    for limit: UInt32 in [1, 3, 18] {
      #expect(try await list(SeriesFilter(), limit: limit) == stored.map(\.id))
      #expect(
        try await list(SeriesFilter().with(.modality, ["CT"]), limit: limit)
          == stored.filter { $0.patient.isMultiple(of: 2) }.map(\.id))
      #expect(try await list(period, limit: limit) == stored[2..<13].map(\.id))
    }
    await stop()
  }

  @Test func aListGoesOnWhileItsSeriesAreRemovedAndOthersArrive() async throws {
    var patient = stored.count
    let listed = try await list(SeriesFilter(), limit: 4) { page in
      for id in page { try await first.remove(id) }
      patient += 1
      try await first.store(scan(patient, patient: patient, [.studyDate: "20240302"]))
    }
    #expect(listed == stored.map(\.id))
    await stop()
  }

  @Test func theOffsetsOfADicomSearchMeanTheSameAtEitherDaemon() async throws {
    var found: [FileID] = []
    for (number, offset) in stride(from: 0, to: stored.count, by: 4).enumerated() {
      var query = try SearchQuery(.series, keys: [], joinsTimes: true)
      query.page = offset..<offset + 4
      let library = Library(
        site: try site(at: number.isMultiple(of: 2) ? first : second),
        memory: AdmissionGate(name: "headers", places: 1, bytes: 1 << 20, queueLimit: 1))
      try await Search(query, in: library) { found += $0.map(\.instance.id) }
    }
    #expect(found == stored.map(\.id))
    await stop()
  }

  @Test func aCursorThatNoPageHasGivenIsRefused() async throws {
    for cursor in [[1], [UInt8](repeating: 0xFF, count: 24)] {
      var request = ListSeriesRequest()
      request.cursor = cursor
      #expect(
        await refusalOf { _ = try await site(at: first).list(request) }?.code == .invalidArgument)
    }
    await stop()
  }
}
