import Base
import BoundedCache
import Catalogue
import ImagePipeline
import Messages

/// Asks the masters for the ids of central files that no record names
/// (docs/design/site.md#the-index).
///
/// The middle of a series with several objects can be any file of any of them.
struct CentralFiles: Sendable {
  private struct Place: Hashable {
    let object: ObjectID
    let number: UInt32

    init(_ file: CatalogueFile) {
      object = file.object
      number = file.number
    }
  }

  /// The file ids that the masters have given. Objects never change, so an entry stays true.
  private let ids = Locked(BoundedCache<Place, FileID>(maximumCount: 500_000))
  /// The end of the pause after a timeout, so that a list of many pages does not wait for each
  /// page.
  private let pausedUntil = Locked(Instant.now)

  private static let callsAtOnce = 8
  private static let pauseAfterTimeout = Duration.seconds(60)

  /// Returns the rows with their true central files. A row keeps its nearest named file if the
  /// masters do not answer in time.
  func completed(_ rows: [SeriesRow], _ access: CaseAccess) async -> [SeriesRow] {
    let places = rows.compactMap(\.unnamedCentral).filter { access.admits($0.entry) }.map(
      Place.init)
    let unknown = ids.withLock { ids in places.filter { ids.use($0) == nil } }
    if !unknown.isEmpty, !access.isOffline, pausedUntil.withLock({ $0 <= .now }) {
      await withTaskGroup(of: Void.self) { group in
        group.addTask { await learn(unknown, access) }
        group.addTask {
          try? await Runtime.clock.sleep(for: access.resources.limits.catchUpTimeout)
          if !Task.isCancelled { pausedUntil.withLock { $0 = .now + Self.pauseAfterTimeout } }
        }
        await group.next()
        group.cancelAll()
      }
    }
    return rows.map { row in
      guard let file = row.unnamedCentral, let id = ids.withLock({ $0[Place(file)] }) else {
        return row
      }
      var row = row
      row.entry.central = file.entry
      row.entry.central?.fileID = id.bytes
      return row
    }
  }

  private func learn(_ places: [Place], _ access: CaseAccess) async {
    await withTaskGroup(of: Void.self) { group in
      for (index, place) in places.enumerated() where !Task.isCancelled {
        if index >= Self.callsAtOnce { await group.next() }
        group.addTask {
          let id = try? await access.store.listing.id(
            ofFile: place.number, in: place.object,
            maximumAgeMilliseconds: access.maximumAgeMilliseconds, access.context)
          if let id { ids.withLock { _ = $0.insert(id, for: place) } }
        }
      }
    }
  }
}
