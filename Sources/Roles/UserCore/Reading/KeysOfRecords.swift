import ImagePipeline
import Keys
import Messages

extension KeySource {
  /// Returns the keys, and fetches them again first if the records need newer ones.
  func ring(opening records: [ObjectRecord]) async -> KeyRing {
    for (site, records) in Dictionary(grouping: records, by: \.site) {
      _ = await ring(opening: records.flatMap(\.rows), at: site)
    }
    return ring
  }
}
