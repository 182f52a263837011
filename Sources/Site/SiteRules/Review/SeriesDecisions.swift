import Base
import Messages
import SiteMessages

/// The decisions about the files of one series: its own, and the blocks and boxes that it borrows
/// from other copies of its pictures (docs/formats/rows.md#decisions-of-the-review).
///
/// Nothing is copied when a picture gets other UIDs, so the undo of a decision reaches each copy.
package struct SeriesDecisions {
  /// A decision about other copies, and the pictures of this series that it names.
  private struct Loan {
    let source: [UInt8]
    let series: [UInt8]
    let decision: ReviewDecision
    var instances: Set<[UInt8]> = []
  }

  private let series: SeriesID
  private let stored: (RowName) -> ReviewDecision?
  private let own: ReviewDecision?
  /// The loans that cover the whole series, and those that cover single instances.
  private var whole: [Loan] = []
  private var single: [Loan] = []

  /// The most series in which the same pixels still prove that pictures are the same.
  private static let maximumRepetitions = 2
  private static let maximumAdopted = 16

  /// - Parameters:
  ///   - pictures: the pictures of the visible files.
  ///   - removed: those of the removed and replaced files.
  ///   - device: the id of the series' device, whose decision is not borrowed.
  ///   - kept: at least the rows that have a token of these pictures.
  ///   - stored: returns the decision in a row, or nil if there is none.
  package init(
    of series: SeriesID, pictures: [PictureName], removed: [PictureName] = [], check: SeriesCheck?,
    device: [UInt8] = [], kept: [KeptProtection], stored: @escaping (RowName) -> ReviewDecision?
  ) {
    self.series = series
    self.stored = stored
    let own = stored(.decision(series.bytes))
    self.own = own
    // A series that has expired and returned has lost its decisions, but not these rows.
    let foreign = kept.filter { row in
      if row.scope == .device { return row.decision?.subject != device }
      return row.scope == .file || row.series != series.bytes || own == nil
    }
    let visible = Set(pictures.map(\.instance))
    for loan in Self.loans(in: foreign, to: pictures + removed, of: series, stored) {
      let isMost = 2 * loan.instances.intersection(visible).count > visible.count
      let isAdopted = loan.series == series.bytes || check?.adopted.contains(loan.source) == true
      if loan.decision.scope != .file, isMost || isAdopted {
        whole.append(loan)
      } else {
        single.append(loan)
      }
    }
  }

  private static func loans(
    in rows: [KeptProtection], to pictures: [PictureName], of series: SeriesID,
    _ stored: (RowName) -> ReviewDecision?
  ) -> [Loan] {
    if rows.isEmpty { return [] }
    let instances = Set(pictures.map(\.instance))
    var showing: [[UInt8]: Set<[UInt8]>] = [:]
    for picture in pictures where !picture.pixels.isEmpty {
      showing[picture.pixels, default: []].insert(picture.instance)
    }
    let repeated = repeatedPixels(in: rows)
    var loans: [[UInt8]: Loan] = [:]
    for row in rows {
      guard let kept = row.decision,
        let decision = row.scope == .device ? stored(.decision(kept.subject))?.forOtherCopy : kept
      else { continue }
      var named: Set<[UInt8]> = []
      for picture in row.pictures {
        if instances.contains(picture.instance) { named.insert(picture.instance) }
        if row.scope == .file || !repeated.contains(picture.pixels) {
          named.formUnion(showing[picture.pixels] ?? [])
        }
      }
      if row.scope == .file, row.series == series.bytes, let own = row.pictures.first?.instance,
        stored(.decision(series.bytes + own)) != nil
      {
        named.remove(own)
      }
      if named.isEmpty { continue }
      let source = row.source
      loans[source, default: Loan(source: source, series: row.series, decision: decision)]
        .instances.formUnion(named)
    }
    return loans.values.sorted { $0.source.lexicographicallyPrecedes($1.source) }
  }

  /// Returns the pixels that too many decided series have, such as a maker's logo.
  package static func repeatedPixels(in rows: [KeptProtection]) -> Set<[UInt8]> {
    var series: [[UInt8]: Set<[UInt8]>] = [:]
    var instances: [[UInt8]: Set<[UInt8]>] = [:]
    for row in rows where row.scope == .series {
      for picture in row.pictures where !picture.pixels.isEmpty {
        series[picture.pixels, default: []].insert(row.series)
        instances[picture.pixels, default: []].insert(picture.instance)
      }
    }
    // The corrected copies of one instance are no repetition.
    return Set(
      series.keys.filter {
        min(series[$0]?.count ?? 0, instances[$0]?.count ?? 0) > maximumRepetitions
      })
  }

  // MARK: What holds

  /// The decision about the whole series, with what it borrows; nil if there is none.
  package var ofSeries: ReviewDecision? {
    let loans = Self.inForce(whole, besides: [own])
    if loans.isEmpty { return own }
    return (own ?? ReviewDecision(scope: .series, subject: series.bytes)).takingOver(loans)
  }

  /// Returns the decision about one file, with what it borrows; nil if there is none.
  package func ofFile(_ file: ObjectFile, _ finding: FileFinding?) -> ReviewDecision? {
    let row = stored(.decision(about: file, in: series))
    let mine = row?.subject == file.fileID ? row : row?.forOtherCopy
    let instance = PictureName(file, finding).instance
    let loans = Self.inForce(
      single.filter { $0.instances.contains(instance) },
      besides: [mine, own] + whole.map { Optional($0.decision) })
    if loans.isEmpty { return mine }
    return (mine ?? ReviewDecision(scope: .file, subject: file.fileID)).takingOver(loans)
  }

  /// Returns all decisions about a file. The release of a series covers only the pixels that it had
  /// at that time.
  ///
  /// - Parameter storedAt: when the file was stored.
  package func decisions(
    about file: ObjectFile, _ finding: FileFinding?, storedAt: Timestamp, device: ReviewDecision?
  ) -> Decisions {
    var wide = ofSeries
    let earlier = finding?.firstStoredMilliseconds ?? 0
    if let release = wide, release.isRelease, release.seenUntilMilliseconds > 0,
      (earlier > 0 ? earlier : storedAt.milliseconds) > release.seenUntilMilliseconds
    {
      wide?.verdict = .unspecified
    }
    return Decisions(file: ofFile(file, finding), series: wide, device: device)
  }

  private static func inForce(_ loans: [Loan], besides others: [ReviewDecision?])
    -> [ReviewDecision]
  {
    if loans.isEmpty { return [] }
    let all = loans.map(\.decision)
    let overruled = Set((all + others.compactMap { $0 }).flatMap(\.overruled))
    return all.filter { !$0.isEmpty && !overruled.contains($0.stamp) }
  }

  /// The decisions about other series and devices that cover only some files of this series.
  package var partial: [ReviewDecision] {
    single.map(\.decision).filter { $0.scope != .file && $0.protects }
  }

  // MARK: For the row of the check

  /// The loans that keep covering the whole series when it gets further pictures.
  package var adopted: [[UInt8]] { whole.prefix(Self.maximumAdopted).map(\.source) }

  /// A value that changes with the loans, and is empty without any.
  package var digest: [UInt8] {
    let stamps = (whole + single).flatMap(\.decision.stamp)
    return stamps.isEmpty ? [] : Array(sha256(stamps).prefix(8))
  }

  /// The tokens by which a change of a lending series or device finds this series.
  package var lenders: [[UInt8]] {
    let all = (whole + single).flatMap { loan -> [[UInt8]] in
      let token = KeptProtection.token(ofBorrowersFrom: loan.series)
      return loan.decision.scope == .device ? [token, loan.decision.subject] : [token]
    }
    var seen: Set<[UInt8]> = []
    return Array(all.filter { seen.insert($0).inserted }.prefix(RowLimits.tokens / 2))
  }
}
