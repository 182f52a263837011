import Base
import Cases
import Messages
import RPC
import SiteMessages

/// A series beside other series of its patient.
package struct Comparison: Sendable {
  /// A series with its files in anatomical order.
  package struct Side: Sendable {
    package let series: SeriesEntry
    package fileprivate(set) var files: [FileEntry] = []

    /// The frames that state a position. Their numbers count from 1.
    private var slices: [(file: [UInt8], frame: Int, level: SliceLevel)] {
      files.flatMap { file in
        zip(1..., file.metadata?.sliceLevels ?? []).compactMap { frame, level in
          level.map { (file.fileID, frame, $0) }
        }
      }
    }

    /// Returns the slice that shows what a frame of `current`'s central file does, with the
    /// distance between their levels. Returns nil if the series have no common levels.
    ///
    /// - Parameter frame: counted from 1; nil for the middle one.
    package func slice(matching current: Side, frame: Int?)
      -> (file: [UInt8], frame: Int, millimetres: Double)?
    {
      let central = current.series.central ?? FileEntry()
      let metadata = current.files.first { $0.fileID == central.fileID }?.metadata
      let levels = metadata?.sliceLevels ?? []
      let at = frame.map { $0 - 1 } ?? metadata?.frameGeometry?.middles.first ?? 0
      guard let match = series.level, match.basis != .unspecified, levels.indices.contains(at),
        let level = levels[at]
      else { return nil }
      let wanted = level.millimetres + match.millimetres
      return slices.filter { level.isComparable(with: $0.level) }
        .map { (file: $0.file, frame: $0.frame, millimetres: abs($0.level.millimetres - wanted)) }
        .min { $0.millimetres < $1.millimetres }
    }
  }

  /// The series, with its `priors`.
  package let current: Side
  /// The other series, each with its `level`.
  package let others: [Side]
}

extension Site {
  /// Returns a series beside its priors.
  ///
  /// - Parameters:
  ///   - id: a series or a file. A study, or the latest study of a patient, stands for its largest
  ///     series that has a prior.
  ///   - chosen: series of the same person that take the place of the priors.
  package func comparison(of id: [UInt8], with chosen: [SeriesID] = []) async throws -> Comparison {
    var id = id
    if Subject(id)?.level == .patient { id = try await mainSeries(of: id).file.studyID }
    let listed = try await list(ListSeriesRequest(ids: [id]), with: .priors).series
    func rank(_ series: SeriesEntry) -> (Int, UInt64) {
      (series.priors?.priors.isEmpty == false ? 1 : 0, series.slices)
    }
    guard let current = listed.max(by: { rank($0) < rank($1) }) else {
      throw RPCError(.notStored, "")
    }
    let own = CaseSummary(current).id
    let wanted = chosen.isEmpty ? current.priors?.priors.map(\.seriesID) ?? [] : chosen.map(\.bytes)
    // The first call has brought the catalogue up to date.
    let reply = try await list(
      ListSeriesRequest(
        withFiles: true, ids: [own] + wanted, recent: true),
      with: wanted.isEmpty ? nil : .levels(against: own))
    var sides: [Comparison.Side] = []
    for item in reply.items.compactMap(\.item) {
      switch item {
      case .series(let series):
        sides.append(Comparison.Side(series: CaseSummary(series).id == own ? current : series))
      case .file(let file): if !sides.isEmpty { sides[sides.count - 1].files.append(file) }
      }
    }
    func side(_ id: [UInt8]) throws(RPCError) -> Comparison.Side {
      guard let found = sides.first(where: { CaseSummary($0.series).id == id }) else {
        throw RPCError(.notStored, "")
      }
      return found
    }
    return try Comparison(current: side(own), others: wanted.map(side))
  }
}
