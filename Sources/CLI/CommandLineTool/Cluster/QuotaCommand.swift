import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// A size in bytes as a command line argument: 4096, 500MiB, 1.5TiB.
struct ByteCountArgument: Sendable {
  let bytes: UInt64

  private static let units: [(suffix: String, factor: UInt64)] = [
    ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40), ("PiB", 1 << 50),
  ]

  init(_ text: String) throws {
    let unit = Self.units.first { text.hasSuffix($0.suffix) }
    let factor: UInt64 = unit?.factor ?? 1
    let number = String(text.dropLast(unit?.suffix.count ?? 0))
    let parts = number.split(separator: ".", omittingEmptySubsequences: false)
    let hasOnlyDigits = parts.allSatisfy { part in
      !part.isEmpty && part.allSatisfy { $0.isASCII && $0.isNumber }
    }
    guard hasOnlyDigits, parts.count <= (unit == nil ? 1 : 2) else {
      throw ValidationError(
        "'\(printable(text))' is no size; give whole bytes, or a number with KiB, MiB, GiB, TiB "
          + "or PiB, such as 1.5TiB")
    }
    guard let whole = UInt64(parts[0]), whole <= UInt64(Int64.max) / factor else {
      throw ValidationError("the size \(text) is too large; 0 means unlimited")
    }
    let fraction: Double = parts.count == 2 ? (Double("0.\(parts[1])") ?? 0) : 0
    // Round up, because 0 means unlimited.
    let rest = UInt64((fraction * Double(factor)).rounded(.up))
    bytes = min(whole * factor + rest, UInt64(Int64.max))
  }
}

/// The usage and the quota of each site.
private struct QuotaList {
  let connection: ConnectionOptions

  func show(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let reply = try await master.call(
      MasterCloudMethods.listSites, Empty(), during: "listing the sites")
    var table = Table([
      .init("site"), .init("files", .right), .init("of", .right), .init("encrypted", .right),
      .init("of", .right), .init("used", .right),
    ])
    for site in reply.sites {
      output.emit(JSONObject("site", of: site))
      table.add([
        site.site, "\(site.files)",
        site.maximumFiles > 0 ? "\(site.maximumFiles)" : "unlimited",
        Units.bytes(site.bytes),
        site.maximumBytes > 0 ? Units.bytes(site.maximumBytes) : "unlimited",
        Self.used(site).map { Units.fixed(100 * $0, digits: 0) + "%" } ?? "-",
      ])
    }
    output.print(reply.sites.isEmpty ? Table([.init("no site has stored files")]) : table)
    return .success
  }

  /// The used share of the tighter limit; nil if there is none.
  private static func used(_ site: SiteUsage) -> Double? {
    var shares: [Double] = []
    if site.maximumFiles > 0 { shares.append(Double(site.files) / Double(site.maximumFiles)) }
    if site.maximumBytes > 0 { shares.append(Double(site.bytes) / Double(site.maximumBytes)) }
    return shares.max()
  }
}

struct QuotaCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "quota",
    abstract: "Show the sites' storage quotas, or set one.",
    discussion: """
      0 means unlimited. Files that are already stored are kept, even if they exceed the quota. \
      The list has the sites that store files or have a limit.

      EXAMPLE
        sfmedir admin quota
        sfmedir admin quota main 1.5TiB --files 2000000

      JSON: a line {"type":"site"} for each site with site, maximum_bytes, maximum_files; in the \
      list also files, bytes, pending_bytes, pending_files; otherwise remark if the site stores \
      nothing.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The site's name.") var site: String?

  @Argument(
    help: ArgumentHelp(
      "Size in bytes, or with the unit KiB, MiB, GiB or TiB (default: unchanged).",
      valueName: "size"))
  var size: String?

  @Option(
    help: ArgumentHelp(
      "Number of files; limits the masters' memory, which needs some kilobytes per file "
        + "(default: unchanged).",
      valueName: "count"))
  var files: UInt64?

  func validate() throws {
    if site == nil, files == nil { return }
    guard let site, size != nil || files != nil else {
      throw ValidationError("name a site, and give its size, --files or both")
    }
    if let size { _ = try ByteCountArgument(size) }
    guard Identity.isName(site) else { throw ValidationError("'\(site)' is no name of a site") }
    guard files ?? 0 <= UInt64(Int64.max) else { throw ValidationError("--files is too large") }
  }

  /// Reads the quotas and sets one; again if another operator came between the two steps. Returns
  /// what the site stored before, and its new limits.
  private func set(_ site: String, to bytes: UInt64?, at master: Remote, attempts: Int = 10)
    async throws -> (usage: SiteUsage?, quota: SetQuotaRequest)
  {
    let reply = try await master.call(
      MasterCloudMethods.listSites, Empty(), during: "reading the quota of \(site)")
    let usage = reply.sites.first { $0.site == site }
    let request = SetQuotaRequest(
      site: site, maximumBytes: bytes ?? usage?.maximumBytes ?? 0,
      maximumFiles: files ?? usage?.maximumFiles ?? 0,
      knownVersion: reply.quotaVersion)
    do {
      _ = try await master.call(
        MasterCloudMethods.setQuota, request, during: "setting the quota of \(site)")
      return (usage, request)
    } catch let failure as CommandFailure where failure.reason == .quotaChanged && attempts > 1 {
      return try await set(site, to: bytes, at: master, attempts: attempts - 1)
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard let site else {
      return try await QuotaList(connection: connection).show(output)
    }
    let master = try await connection.remote(.master, output)
    let bytes = try size.map { try ByteCountArgument($0).bytes }
    let (usage, quota) = try await set(site, to: bytes, at: master)
    var line: JSONObject = [
      "type": "site", "site": .string(site), "maximum_bytes": JSONValue(quota.maximumBytes),
      "maximum_files": JSONValue(quota.maximumFiles),
    ]
    let remark = Self.remark(on: site, usage)
    if let remark { line["remark"] = .string(remark) }
    output.emit(line)
    var bounds: [String] = []
    if quota.maximumFiles > 0 { bounds.append(Units.count(quota.maximumFiles, "file")) }
    if quota.maximumBytes > 0 { bounds.append(Units.bytes(quota.maximumBytes)) }
    output.print(
      "\(site) may store \(bounds.isEmpty ? "any amount" : bounds.joined(separator: ", "))")
    if let remark { output.remark(remark) }
    return .success
  }

  /// Returns a remark if the site stores no files, because its name may be misspelled. This is no
  /// error, since a quota may be set before the first upload.
  static func remark(on site: String, _ usage: SiteUsage?) -> String? {
    if let usage, max(usage.files, usage.pendingFiles) > 0 { return nil }
    return "\(site) stores no files; 'sfmedir admin quota' lists the sites that do. "
      + "A mistyped site leaves that list when both its limits are 0"
  }
}
