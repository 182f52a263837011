import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// Fits a head for each label key and encoder of the index, and again when its labels change
/// (docs/design/search.md#learning-from-labels).
actor HeadKeeper {
  private struct Fit {
    let stamp: LabelLedger.Stamp
    /// The result for each encoder, by its slot.
    let results: [Result<Head, Head.TooFewLabels>]
  }

  private var fits: [String: Fit] = [:]
  private var isFitting = false
  /// The earliest start of the next fit. Fits take at most a fifth of a processor, even while
  /// labels keep arriving.
  private var nextFit = Instant.now
  private static let maximumWait = Duration.seconds(2)

  /// Returns the heads of an index as ``current(of:_:waits:slot:)`` does. During the initial fill
  /// there are none.
  nonisolated func heads(
    of snapshot: VisibleSnapshot, _ models: ModelSet, waits: Bool = false, slot: UInt8? = nil
  ) async -> (heads: [Head], statuses: [HeadStatus]) {
    guard snapshot.isComplete else { return ([], []) }
    return await current(of: snapshot.index, models, waits: waits, slot: slot)
  }

  /// Returns the present heads, and starts the fits that are due. A head never outlives the removal
  /// of one of its pictures.
  ///
  /// - Parameters:
  ///   - waits: also waits briefly for the new fit of a key that has an older head.
  ///   - slot: the encoder whose heads are wanted, or nil for all.
  /// - Returns: the heads, with pooled ones in the place of the site's own, and a status for each
  ///   key.
  func current(
    of index: VisibleIndex, _ models: ModelSet, waits: Bool = false, slot: UInt8? = nil
  ) async
    -> (heads: [Head], statuses: [HeadStatus])
  {
    let pooled = models.pooledHeads.filter {
      slot == nil || models.slotOfPooledHead[$0.key] == slot
    }
    let spreads = models.encoders.all.map(\.spread)
    if spreads.isEmpty { return ([], []) }
    let deadline = Instant.now + Self.maximumWait
    while true {
      let stamps = await index.labelStamps.filter { key, _ in
        spreads.count > 1 || models.slotOfPooledHead[key] == nil
      }
      fits = fits.filter { $1.stamp.withdrawals == stamps[$0]?.withdrawals }
      let due = stamps.keys.filter { fits[$0]?.stamp != stamps[$0] }.sorted()
      if !due.isEmpty, !isFitting, .now >= nextFit {
        isFitting = true
        Task { await fit(due, of: index, spreads: spreads) }
      }
      let isWorthWaiting =
        due.contains { waits || fits[$0] == nil } && (isFitting || nextFit < deadline)
      if isWorthWaiting, .now < deadline,
        (try? await Runtime.clock.sleep(for: .milliseconds(20))) != nil
      {
        continue
      }
      let own = stamps.keys.sorted().flatMap { key in
        results(of: key, slot: slot, besides: models.slotOfPooledHead[key]).map { (key, $0) }
      }
      return (
        pooled + own.compactMap { try? $1?.get() },
        pooled.map(HeadStatus.init)
          + own.map { key, result in
            switch result {
            case .success(let head): HeadStatus(head)
            case .failure(let error): HeadStatus(key: key, obstacle: error.description)
            case nil: HeadStatus(key: key, obstacle: HeadStatus.beingFitted)
            }
          }
      )
    }
  }

  /// Returns a key's heads, or else one reason why it has none, which is nil before its first fit.
  ///
  /// - Parameter pooled: the slot in which a pooled head replaces the site's own.
  private func results(of key: String, slot: UInt8?, besides pooled: UInt8?)
    -> [Result<Head, Head.TooFewLabels>?]
  {
    if let slot, slot == pooled { return [] }
    guard let all = fits[key]?.results else { return pooled == nil ? [nil] : [] }
    let wanted = zip(UInt8(0)..., all).filter { $0.0 == slot ?? $0.0 && $0.0 != pooled }.map(\.1)
    let heads = wanted.filter { (try? $0.get()) != nil }
    return heads.isEmpty && (pooled == nil || slot != nil) ? Array(wanted.prefix(1)) : heads
  }

  private func fit(_ keys: [String], of index: VisibleIndex, spreads: [Double]) async {
    let start = Instant.now
    for key in keys {
      var first: LabelLedger.Stamp?
      var results: [Result<Head, Head.TooFewLabels>] = []
      for (slot, spread) in zip(UInt8(0)..., spreads) {
        guard let (stamp, pictures, values) = try? await index.labelledPictures(of: key, slot: slot)
        else { break }
        first = first ?? stamp
        // A fit takes seconds, so it must not hold a thread that calls share.
        let result = await blocking {
          Result { () throws(Head.TooFewLabels) in
            try Head(key: key, pictures, spread: spread) { values[$0] }
          }
        }
        results.append(result)
      }
      if let first, results.count == spreads.count {
        fits[key] = Fit(stamp: first, results: results)
      }
    }
    isFitting = false
    // A suspended machine inflates the duration.
    nextFit = .now + min(start.duration(to: .now), .seconds(60)) * 4
  }
}

extension HeadStatus {
  /// The obstacle of a key whose fit has not ended.
  static let beingFitted = "it is being fitted"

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
