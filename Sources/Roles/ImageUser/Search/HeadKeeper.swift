import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity

/// Fits a head for each label key of the index, and again when its labels change
/// (docs/design/heads.md).
actor HeadKeeper {
  private struct Fit {
    let stamp: LabelLedger.Stamp
    let result: Result<Head, Head.TooFewLabels>
  }

  private var fits: [String: Fit] = [:]
  private var isFitting = false
  /// The earliest start of the next fit. Fits take at most a fifth of a processor, even while
  /// labels keep arriving.
  private var nextFit = Instant.now
  private static let maximumWait = Duration.seconds(2)

  /// Returns the present heads, and starts the fits that are due. A head never outlives the removal
  /// of one of its pictures.
  ///
  /// - Parameter waits: also waits briefly for the new fit of a key that has an older head.
  /// - Returns: the heads, with pooled ones in the place of the site's own, and a status for each
  ///   key.
  func current(of index: CatalogueIndex, _ models: ModelSet, waits: Bool = false) async
    -> (heads: [Head], statuses: [HeadStatus])
  {
    let pooled = models.pooledHeads
    guard let encoder = models.encoder else { return ([], []) }
    let deadline = Instant.now + Self.maximumWait
    while true {
      let stamps = await index.labelStamps.filter { key, _ in !pooled.contains { $0.key == key } }
      fits = fits.filter { $1.stamp.withdrawals == stamps[$0]?.withdrawals }
      let due = stamps.keys.filter { fits[$0]?.stamp != stamps[$0] }.sorted()
      if !due.isEmpty, !isFitting, .now >= nextFit {
        isFitting = true
        Task { await fit(due, of: index, spread: encoder.spread) }
      }
      let isWorthWaiting =
        due.contains { waits || fits[$0] == nil } && (isFitting || nextFit < deadline)
      if isWorthWaiting, .now < deadline,
        (try? await Runtime.clock.sleep(for: .milliseconds(20))) != nil
      {
        continue
      }
      let own = stamps.keys.sorted().map { key in (key, fits[key]?.result) }
      return (
        pooled + own.compactMap { try? $1?.get() },
        pooled.map(HeadStatus.init)
          + own.map { key, result in
            switch result {
            case .success(let head): HeadStatus(head)
            case .failure(let error): HeadStatus(key: key, obstacle: error.description)
            case nil: HeadStatus(key: key, obstacle: "it is being fitted")
            }
          }
      )
    }
  }

  private func fit(_ keys: [String], of index: CatalogueIndex, spread: Double) async {
    let start = Instant.now
    for key in keys {
      guard let (stamp, pictures, values) = try? await index.labelledPictures(of: key) else {
        continue
      }
      // A fit takes seconds, so it must not hold a thread that calls share.
      let result = await blocking {
        Result { () throws(Head.TooFewLabels) in
          try Head(key: key, pictures, spread: spread) { values[$0] }
        }
      }
      fits[key] = Fit(stamp: stamp, result: result)
    }
    isFitting = false
    // A suspended machine inflates the duration.
    nextFit = .now + min(start.duration(to: .now), .seconds(60)) * 4
  }
}

extension HeadStatus {
  init(_ head: Head) {
    let figures = head.validation
    self.init(
      key: head.key, classes: UInt32(head.weights.classes), pictures: UInt64(head.pictures),
      precision: UInt32(1e6 * figures.precision),
      precisionWithout: UInt32(1e6 * figures.precisionWithout),
      obstacle: head.isUsable ? "" : "it does not clearly improve the search",
      campaign: head.campaign ?? "", byDescriptors: head.ranksByDescriptors)
  }
}
