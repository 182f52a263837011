import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// A size in bytes as a command line argument: 4096, 500MiB, 10GiB, 2TiB.
struct ByteCountArgument: ExpressibleByArgument, Sendable {
  let bytes: UInt64

  private static let units: [(suffix: String, shift: UInt64)] = [
    ("KiB", 10), ("MiB", 20), ("GiB", 30), ("TiB", 40), ("PiB", 50),
  ]

  init?(argument: String) {
    let unit = Self.units.first { argument.hasSuffix($0.suffix) }
    let digits = argument.dropLast(unit?.suffix.count ?? 0)
    guard !digits.isEmpty, digits.allSatisfy({ $0.isASCII && $0.isNumber }),
      let number = UInt64(digits)
    else { return nil }
    let (bytes, overflow) = number.multipliedReportingOverflow(by: 1 << (unit?.shift ?? 0))
    guard !overflow, bytes <= UInt64(Int64.max) else { return nil }
    self.bytes = bytes
  }
}

struct QuotaCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "quota",
    abstract: "Show and set the owners' storage quotas.",
    subcommands: [QuotaListCommand.self, QuotaSetCommand.self],
    defaultSubcommand: QuotaListCommand.self)
}

struct QuotaListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the usage and quota of each owner.",
    discussion: """
      EXAMPLE
        sfmedir admin quota list

      JSON: a line {"type":"owner"} for each owner with \(SiteUsage.keys) (0: unlimited).
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let reply = try await master.call(
      MasterCloudMethods.listSites, Empty(), during: "listing the owners")
    var table = Table([
      .init("owner"), .init("images", .right), .init("of", .right), .init("encrypted", .right),
      .init("of", .right), .init("used", .right),
    ])
    for owner in reply.owners {
      output.emit("owner", owner)
      table.add([
        owner.owner, "\(owner.images)",
        owner.maximumImages > 0 ? "\(owner.maximumImages)" : "unlimited",
        Units.bytes(owner.bytes),
        owner.maximumBytes > 0 ? Units.bytes(owner.maximumBytes) : "unlimited",
        Self.used(owner).map { Units.fixed(100 * $0, digits: 0) + "%" } ?? "-",
      ])
    }
    output.print(reply.owners.isEmpty ? Table([.init("no owner has stored images")]) : table)
    return .success
  }

  /// The used share of the tighter limit; nil if there is none.
  private static func used(_ owner: SiteUsage) -> Double? {
    var shares: [Double] = []
    if owner.maximumImages > 0 { shares.append(Double(owner.images) / Double(owner.maximumImages)) }
    if owner.maximumBytes > 0 { shares.append(Double(owner.bytes) / Double(owner.maximumBytes)) }
    return shares.max()
  }
}

struct QuotaSetCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "set",
    abstract: "Set how many encrypted bytes and images an owner may store; 0 means unlimited.",
    discussion: """
      Images that are already stored are kept, even if they exceed the new quota.

      EXAMPLE
        sfmedir admin quota set mo-1 500GiB
        sfmedir admin quota set mo-1 500GiB --images 2000000

      JSON: one line {"type":"owner"} with owner, maximum_bytes, maximum_images, and remark if the \
      owner stores nothing.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The owner's node name.") var owner: String

  @Argument(
    help: ArgumentHelp("Size in bytes, or with the unit KiB, MiB, GiB or TiB.", valueName: "size"))
  var size: ByteCountArgument

  @Option(
    help: ArgumentHelp(
      "Number of images; limits the masters' memory, which needs some kilobytes per image "
        + "(default: unchanged).",
      valueName: "count"))
  var images: UInt64?

  func validate() throws {
    guard images ?? 0 <= UInt64(Int64.max) else { throw ValidationError("--images is too large") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let reply = try await master.call(
      MasterCloudMethods.listSites, Empty(), during: "reading the quota of \(owner)")
    let usage = reply.owners.first { $0.owner == owner }
    let images = images ?? usage?.maximumImages ?? 0
    let request = SetQuotaRequest(owner: owner, maximumBytes: size.bytes, maximumImages: images)
    _ = try await master.call(
      MasterCloudMethods.setQuota, request, during: "setting the quota of \(owner)")
    var line: JSONObject = [
      "type": "owner", "owner": .string(owner), "maximum_bytes": JSONValue(size.bytes),
      "maximum_images": JSONValue(images),
    ]
    let remark = Self.remark(on: owner, usage)
    if let remark { line["remark"] = .string(remark) }
    output.emit(line)
    let bounds =
      (images > 0 ? [Units.count(images, "image")] : [])
      + (size.bytes > 0 ? [Units.bytes(size.bytes)] : [])
    output.print(
      "\(owner) may store \(bounds.isEmpty ? "any amount" : bounds.joined(separator: ", "))")
    if let remark { output.remark(remark) }
    return .success
  }

  /// Setting a quota before the first upload is allowed, so a misspelled name is not an error.
  static func remark(on owner: String, _ usage: SiteUsage?) -> String? {
    if let usage, max(usage.images, usage.pendingImages) > 0 { return nil }
    return "\(owner) stores no images; 'sfmedir admin quota list' lists the owners that do"
  }
}
