import Messages
import SQLite

/// Usage and quotas of image owners.
package struct OwnerTable: StateTable {
  package let database: Database

  func apply(_ quota: SetQuota) throws(DatabaseError) {
    try database.query(
      """
      INSERT INTO owners VALUES (?, 0, 0, ?, ?) ON CONFLICT (owner)
      DO UPDATE SET maximum = excluded.maximum, maximum_images = excluded.maximum_images
      """,
      [
        .text(quota.owner), .integer(Int64(clamping: quota.maximumBytes)),
        .integer(Int64(clamping: quota.maximumImages)),
      ])
  }

  /// Returns the refusal if the upload would exceed the owner's quota, else nil.
  func quotaRefusal(_ begin: BeginUpload) throws(DatabaseError) -> LogOutcome? {
    guard let usage = try owners(named: begin.owner).first else { return nil }
    let images = usage.images + usage.pendingImages
    if usage.maximumImages > 0, images + UInt64(max(1, begin.fileCount)) > usage.maximumImages {
      return LogOutcome(
        .quotaExceeded,
        "owner '\(begin.owner)' has \(images) images, the quota is \(usage.maximumImages)")
    }
    guard usage.maximumBytes > 0 else { return nil }
    let (sum, overflow) = (usage.bytes + usage.pendingBytes).addingReportingOverflow(
      begin.sealedBytes)
    guard overflow || sum > usage.maximumBytes else { return nil }
    return LogOutcome(
      .quotaExceeded,
      "owner '\(begin.owner)' uses \(usage.bytes + usage.pendingBytes) of \(usage.maximumBytes)"
        + " bytes, \(begin.sealedBytes) more exceed the quota")
  }

  /// Adds to the owner's usage.
  package func count(images: Int64, bytes: Int64, of owner: String) throws(DatabaseError) {
    try database.query(
      """
      INSERT INTO owners VALUES (?, ?, ?, 0, 0) ON CONFLICT (owner)
      DO UPDATE SET images = images + excluded.images, bytes = bytes + excluded.bytes
      """, [.text(owner), .integer(images), .integer(bytes)])
  }

  /// Returns all owners that have images or quotas, or only the named one.
  package func owners(named owner: String? = nil) throws(DatabaseError) -> [SiteUsage] {
    var owners: [SiteUsage] = []
    try database.query(
      """
      SELECT owner, images, bytes, maximum,
        (SELECT coalesce(sum(sealed_bytes), 0) FROM uploads u WHERE u.owner = o.owner),
        maximum_images, (SELECT coalesce(sum(files), 0) FROM uploads u WHERE u.owner = o.owner)
      FROM owners o \(owner == nil ? "" : "WHERE owner = ?") ORDER BY owner
      """, owner.map { [.text($0)] } ?? []
    ) { (row) throws(DatabaseError) in
      let usage = SiteUsage(
        owner: row.text(0), images: UInt64(row.integer(1)), bytes: UInt64(row.integer(2)),
        pendingBytes: UInt64(row.integer(4)), maximumBytes: UInt64(row.integer(3)),
        maximumImages: UInt64(row.integer(5)), pendingImages: UInt64(row.integer(6)))
      owners.append(usage)
    }
    return owners
  }
}
