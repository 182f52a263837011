import Base
import Messages
import SQLite

/// Finds the objects that an owner's daemon should replace with new ones, to drop the bytes of
/// erased files or to merge small objects of a series (docs/design/archive.md, section 8).
package struct RewriteCandidates: StateTable {
  package let database: Database

  /// The age up to which objects may be merged. With this limit a stolen owner cannot replace the
  /// whole archive.
  private static let maximumMergeAge = Duration.days(3)

  static func oldestMerged(at now: Timestamp) -> Timestamp {
    now - maximumMergeAge
  }

  /// Returns the objects that a site should rewrite, and the series whose objects it should merge.
  ///
  /// An object is listed if it still contains files that are erased, or whose removal can no longer
  /// be undone. A series is listed if it has several small objects (fewer than 256 files each), and
  /// got its last object within the past 3 days.
  ///
  /// - Parameters:
  ///   - request: where the previous listing ended, and how long a series must have got no new
  ///     object before it is merged.
  ///   - site: the site whose objects are examined.
  ///   - now: the present date.
  ///   - limit: the most small objects that the listed series may have in all. Series that do not
  ///     fit are skipped.
  package func list(
    _ request: ListRewritesRequest, of site: String, at now: Timestamp, mergingAtMost limit: UInt64
  ) throws -> ListRewritesReply {
    let oldest = Self.oldestMerged(at: now)
    let quiet = now - .milliseconds(request.quietMilliseconds)
    let scanned = Timestamp(milliseconds: request.scannedUntilMilliseconds)
    // A position in the future comes from a wrong date.
    let start = scanned > now ? oldest : max(oldest, scanned)
    let period =
      "FROM objects INDEXED BY objects_by_time"
      + " WHERE site = ?1 AND stored_at > ?2 AND stored_at <= ?3"
    let end = try database.first(
      "SELECT stored_at \(period) ORDER BY stored_at LIMIT 1 OFFSET 500",
      [.text(site), .number(start.milliseconds), .number(quiet.milliseconds)]
    ) { Timestamp(milliseconds: UInt64($0.integer(0))) }
    let until: Timestamp = end ?? quiet
    // A series that has got an object too recently is found again when the scan reaches that
    // object.
    let candidates = try database.all(
      """
      SELECT series, sum(kept < ?5) FROM objects INDEXED BY objects_by_series
      WHERE site = ?1 AND series IN (SELECT series \(period))
      GROUP BY series HAVING max(stored_at) <= ?4 AND sum(kept < ?5) > 1
      """,
      [
        .text(site), .number(start.milliseconds), .number(until.milliseconds),
        .number(quiet.milliseconds),
        .number(ObjectLimits.files / 2),
      ]
    ) { (id: SeriesID($0.blob(0)), objects: UInt64($0.integer(1))) }
    var series: [SeriesID] = []
    var remaining = limit
    for candidate in candidates where candidate.objects <= remaining {
      guard let id = candidate.id else { continue }
      series.append(id)
      remaining -= candidate.objects
    }
    return ListRewritesReply(
      objectIDs: try withGoneFiles(at: site, after: ObjectID(request.after)).map(\.bytes),
      seriesIDs: series.map(\.bytes),
      scannedUntilMilliseconds: until.milliseconds, oldestMilliseconds: oldest.milliseconds,
      more: end != nil)
  }

  /// Returns the objects to rewrite because files in them are gone. An expired file waits for the
  /// other removed files of its object, which saves rewrites.
  private func withGoneFiles(at site: String, after id: ObjectID?) throws -> [ObjectID] {
    try database.objectIDs(
      """
      SELECT DISTINCT object_id FROM removals INDEXED BY gone_files
      CROSS JOIN objects o ON o.number = object
      WHERE gone AND site = ? AND object_id > ? AND (erased OR kept = visible)
      ORDER BY object_id LIMIT 1000
      """, [.text(site), .id(id)])
  }
}
