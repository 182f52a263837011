import Base
import Enrollment
import Keys
import Messages

/// Collects the erasures that the restored root lacks (docs/design/archive.md, section 6).
extension RestoredKeyStore {
  /// All erasures that are known so far, in the order of their numbers.
  package var erasures: [Erasure] {
    (contents.state.erasures + laterErasures.values).sorted {
      $0.order?.number ?? 0 < $1.order?.number ?? 0
    }
  }

  /// The numbers of the erasures that the restored root lacks.
  package var laterNumbers: Set<UInt64> { Set(laterErasures.keys) }

  /// Whether an authority of this key store or of a later one has signed the order.
  package func isSigned(_ order: ErasureOrder) -> Bool {
    isSigned(order.signedBytes, order.signature)
  }

  private func isSigned(_ bytes: [UInt8], _ signature: [UInt8]) -> Bool {
    contents.hasSigned(bytes, signature: signature)
      || contents.hasSigned(bytes, signature: signature, by: laterAuthorities)
  }

  /// Takes the erasures of a later key store.
  mutating func takeErasures(of other: KeyStoreContents) {
    for certificate in other.state.authorities.map(\.certificate)
    where laterAuthorities.count < 64 && !laterAuthorities.contains(certificate) {
      laterAuthorities.append(certificate)
    }
    take(other.state.erasures)
  }

  /// Takes orders that masters have carried out. The caller has verified their signatures.
  package mutating func take(carriedOut orders: some Sequence<ErasureOrder>) {
    take(orders.map { Erasure(order: $0, outcome: ErasureOutcome(number: $0.number)) })
  }

  /// Takes the orders of a receipt. Returns their number, or nil unless an authority of this
  /// cluster has signed.
  package mutating func take(_ receipt: SavedReceipt) -> Int? {
    guard let orders = receipt.orders(isSigned: isSigned) else { return nil }
    take(carriedOut: orders)
    return orders.count
  }

  /// Takes the erasures of the key store that the restore is about to replace, if there is one.
  /// Throws if that store cannot be opened.
  package mutating func takeErasures(ofStore configuration: KeyControlConfiguration) throws {
    guard Runtime.disk.exists(configuration.storePath) else { return }
    let replaced = try configuration.openStore().contents
    // A new cluster of the same name has other keys.
    let own = Set(contents.state.keys.map(\.fingerprint)).subtracting([[]])
    guard replaced.state.keys.contains(where: { own.contains($0.fingerprint) }) else { return }
    takeErasures(of: replaced)
  }

  /// The evidence that an order was carried out outweighs all else, because a thief may have
  /// written the other sources.
  private mutating func take(_ erasures: [Erasure]) {
    func weight(_ erasure: Erasure) -> Int { erasure.outcome == nil ? 0 : erasure.isVoid ? 1 : 2 }
    let places = Dictionary(
      contents.state.erasures.enumerated().map { ($1.order?.number ?? 0, $0) }
    ) { first, _ in first }
    let latest = places.keys.max() ?? 0
    for erasure in erasures {
      guard let order = erasure.order, (1..<1 << 62).contains(order.number),
        laterErasures.count < 100_000,
        order.encodedByteCount <= ErasureOrder.maximumBytes + 4096
      else { continue }
      if let place = places[order.number] {
        if contents.state.erasures[place].outcome == nil {
          contents.state.erasures[place].outcome = erasure.outcome
        }
      } else if erasure.isOfList, order.number < latest {
        // This key store has dropped the finished list.
        continue
      } else if laterErasures[order.number].map({ weight($0) < weight(erasure) }) ?? true {
        // The stages begin again, because the restore has brought the bytes back.
        var repeated = Erasure(order: order, outcome: erasure.outcome).abridged
        let isOver = repeated.isVoid || order.unknownShadows
        repeated.stage = isOver ? .finished : .hiding
        laterErasures[order.number] = repeated
      }
    }
  }

  /// Makes the later erasures a part of the key store.
  ///
  /// - Parameter undone: the numbers of the erasures that must have no effect.
  package mutating func keepErasures(except undone: Set<UInt64>) throws {
    let later = laterNumbers
    let authority = try contents.authority(at: Runtime.clock.wallTime()).key
    contents.state.erasures = erasures.map { erasure in
      guard let order = erasure.order else { return erasure }
      guard !undone.contains(order.number) else {
        // A thief's orders must not fill the store.
        let short = ErasureOrder(
          number: order.number, site: String(order.site.prefix(64)),
          orderedAtMilliseconds: order.orderedAtMilliseconds)
        return Erasure(order: short).voided
      }
      var signed = erasure
      if later.contains(order.number) {
        signed.order?.signature = authority.signature(for: order.signedBytes)
      }
      return signed
    }
    laterErasures = [:]
    for order in contents.state.erasures.lasting.compactMap(\.order)
    where order.wholeSite && later.contains(order.number) {
      try destroyKeys(for: order)
    }
  }

  /// Destroys the keys that a site had before its erasure, and revokes its owners.
  private mutating func destroyKeys(for order: ErasureOrder) throws {
    let earlier = ownKeys.union(revived.map(\.id))
    try contents.eraseSite(
      of: order,
      keys: contents.liveKeys.filter { $0.name.site == order.site && earlier.contains($0.id) },
      at: Runtime.clock.wallTime())
    revived.removeAll { $0.name.site == order.site }
  }
}
