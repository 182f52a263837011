import Messages
import SQLite

/// The table of the files and bytes that each site stores, and of its quotas.
package struct SiteTable: StateTable {
  package let database: Database

  /// Returns a number that grows whenever the quota of any site is set.
  package func quotaVersion() throws(DatabaseError) -> UInt64 {
    UInt64(try database.meta("quota_version"))
  }

  /// Sets a quota, unless one was set after the caller had read them. A repeated call succeeds.
  func apply(_ quota: SetQuota) throws(DatabaseError) -> LogOutcome {
    if try quota.knownVersion < quotaVersion() {
      let usage = try sites(named: quota.site).first
      let isRepeated =
        usage?.maximumBytes == quota.maximumBytes && usage?.maximumFiles == quota.maximumFiles
      if isRepeated { return LogOutcome() }
      return LogOutcome(.quotaChanged, "another quota was set meanwhile")
    }
    try store(quota)
    try database.addToMeta("quota_version", 1)
    return LogOutcome()
  }

  func store(_ quota: SetQuota) throws(DatabaseError) {
    try database.query(
      """
      INSERT INTO sites VALUES (?, 0, 0, ?, ?) ON CONFLICT (site)
      DO UPDATE SET maximum = excluded.maximum, maximum_files = excluded.maximum_files
      """,
      [
        .text(quota.site), .integer(Int64(clamping: quota.maximumBytes)),
        .integer(Int64(clamping: quota.maximumFiles)),
      ])
  }

  /// Returns the refusal if the upload would exceed the site's quota, else nil.
  func quotaRefusal(_ begin: BeginUpload) throws(DatabaseError) -> LogOutcome? {
    guard !begin.isRewrite, let usage = try sites(named: begin.site).first else { return nil }
    let files = usage.files + usage.pendingFiles
    if usage.maximumFiles > 0, files + UInt64(max(1, begin.fileCount)) > usage.maximumFiles {
      return LogOutcome(
        .quotaExceeded,
        "site '\(begin.site)' has \(files) files, the quota is \(usage.maximumFiles)")
    }
    guard usage.maximumBytes > 0 else { return nil }
    let (sum, overflow) = (usage.bytes + usage.pendingBytes).addingReportingOverflow(
      begin.sealedBytes)
    guard overflow || sum > usage.maximumBytes else { return nil }
    return LogOutcome(
      .quotaExceeded,
      "site '\(begin.site)' uses \(usage.bytes + usage.pendingBytes) of \(usage.maximumBytes)"
        + " bytes, \(begin.sealedBytes) more exceed the quota")
  }

  /// Adds files and bytes to the site's usage. Negative values subtract.
  package func count(files: Int64, bytes: Int64, of site: String) throws(DatabaseError) {
    try database.query(
      """
      INSERT INTO sites VALUES (?, ?, ?, 0, 0) ON CONFLICT (site)
      DO UPDATE SET files = files + excluded.files, bytes = bytes + excluded.bytes
      """, [.text(site), .integer(files), .integer(bytes)])
  }

  /// Returns the sites that store files, upload files or have a quota now.
  package func sitesInUse() throws(DatabaseError) -> [SiteUsage] {
    try sites().filter { $0 != SiteUsage(site: $0.site) }
  }

  /// Returns all sites that have or had files or quotas, or only the named one.
  package func sites(named site: String? = nil) throws(DatabaseError) -> [SiteUsage] {
    var sites: [SiteUsage] = []
    try database.query(
      """
      SELECT site, files, bytes, maximum,
        (SELECT coalesce(sum(sealed_bytes), 0) FROM uploads u WHERE u.site = o.site),
        maximum_files, (SELECT coalesce(sum(files), 0) FROM uploads u WHERE u.site = o.site)
      FROM sites o \(site == nil ? "" : "WHERE site = ?") ORDER BY site
      """, site.map { [.text($0)] } ?? []
    ) { (row) throws(DatabaseError) in
      let usage = SiteUsage(
        site: row.text(0), files: UInt64(row.integer(1)), bytes: UInt64(row.integer(2)),
        pendingBytes: UInt64(row.integer(4)), maximumBytes: UInt64(row.integer(3)),
        maximumFiles: UInt64(row.integer(5)), pendingFiles: UInt64(row.integer(6)))
      sites.append(usage)
    }
    return sites
  }
}
