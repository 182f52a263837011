import ArgumentParser
import Base
import SearchBench
import Shadows
import Terminal

struct BenchShadowsCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "shadows",
    abstract: "Measure splitting, joining and repair of shadows on one core.",
    discussion: """
      Default: (r, s) = (3, 5) and (6, 10), with 512 KiB and 64 MiB. All figures include the \
      authentication tags, which are created and verified as a master does. Joins use the last r \
      shadows, which need the most computation. Repairs restore the first shadow from the last r.

      EXAMPLES
        sfmedir-lab bench shadows --json
        sfmedir-lab bench shadows -r 3 -s 5 --bytes 524288 --seconds 0.5

      JSON: one line with bai_split_mbps, bai_join_mbps, bai_repair_mbps (the slowest cell of \
      each), cells (for each threshold, shadows, bytes: split_mbps, split_without_tags_mbps, \
      join_mbps, repair_mbps), build, version, date, machine. MB are 10^6 bytes of the secret; \
      rates are those of the median run by wall-clock time.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(
    name: .customShort("r"), help: ArgumentHelp("Threshold; requires -s.", valueName: "count"))
  var threshold: Int?
  @Option(
    name: .customShort("s"),
    help: ArgumentHelp("Number of shadows; requires -r.", valueName: "count"))
  var shadows: Int?
  @Option(help: ArgumentHelp("Measure only this size of the secret.", valueName: "count"))
  var bytes: Int?
  @Option(help: "Minimum duration of each measurement.")
  var seconds = 1.0

  /// One measured combination of (r, s) and the size of the secret.
  struct Cell {
    var sharing: Sharing
    var byteCount: Int
  }

  /// The rate of each operation by its name, in 10^6 bytes of the secret per second.
  typealias Rates = KeyValuePairs<String, Double>

  func validate() throws {
    guard (threshold == nil) == (shadows == nil) else {
      throw ValidationError("-r and -s must be given together")
    }
    if let threshold, let shadows,
      !ThresholdPolicy(liveSlaveCount: 255, spareSlaves: 0).allowed.contains(
        Sharing(threshold: threshold, shadowCount: shadows))
    {
      throw ValidationError("no sharing has -r \(threshold) -s \(shadows)")
    }
    guard (1...256 << 20).contains(bytes ?? 1), (0.01...60).contains(seconds) else {
      throw ValidationError("--bytes must be 1 byte to 256 MiB, --seconds 0.01 to 60")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    var table = Table([
      .init("r", .right), .init("s", .right), .init("size", .right),
      .init("split MB/s", .right), .init("without tags", .right),
      .init("join MB/s", .right),
      .init("repair MB/s", .right),
    ])
    var results: [(cell: Cell, rates: Rates)] = []
    for cell in chosenCells() {
      let rates = try measure(cell)
      results.append((cell, rates))
      table.add(Self.row(rates, of: cell))
    }
    var line: JSONObject = [:]
    let rates = results.flatMap(\.rates)
    for operation in ["split", "join", "repair"] {
      if let slowest = rates.filter({ $0.key == operation }).map(\.value).min() {
        line["bai_\(operation)_mbps"] = JSONValue(slowest)
      }
    }
    line["cells"] = .array(results.map { .object(Self.line($0.rates, of: $0.cell)) })
    output.emit(BenchContext.added(to: line))
    output.print(table)
    output.print("MB/s of the secret, one core, \(BenchContext.text)")
    return .success
  }

  private func chosenCells() -> [Cell] {
    let sharings =
      threshold.flatMap { threshold in
        shadows.map { [Sharing(threshold: threshold, shadowCount: $0)] }
      } ?? [Sharing(threshold: 3, shadowCount: 5), Sharing(threshold: 6, shadowCount: 10)]
    let sizes = bytes.map { [$0] } ?? [512 << 10, 64 << 20]
    return sharings.flatMap { sharing in sizes.map { Cell(sharing: sharing, byteCount: $0) } }
  }

  static func row(_ rates: Rates, of cell: Cell) -> [String] {
    [
      "\(cell.sharing.threshold)", "\(cell.sharing.shadowCount)",
      Units.bytes(UInt64(cell.byteCount)),
    ] + rates.map { Units.fixed($0.value, digits: 0) }
  }

  static func line(_ rates: Rates, of cell: Cell) -> JSONObject {
    var line: JSONObject = [
      "threshold": JSONValue(cell.sharing.threshold),
      "shadows": JSONValue(cell.sharing.shadowCount), "bytes": JSONValue(cell.byteCount),
    ]
    for (operation, rate) in rates { line["\(operation)_mbps"] = JSONValue(rate) }
    return line
  }

  private func measure(_ cell: Cell) throws -> Rates {
    let sharing = cell.sharing
    let secret = SystemEntropy().bytes(cell.byteCount)
    guard let objectID = ObjectID(SystemEntropy().bytes(ObjectID.byteCount)) else {
      preconditionFailure("\(ObjectID.byteCount) bytes are not an id")
    }
    func rate(_ body: () throws -> Void) rethrows -> Double {
      try RepeatedMeasurement(repeats: 3, minimumSeconds: seconds, body)
        .megabytesPerSecond(cell.byteCount)
    }
    let layout = try StripeLayout(
      secretByteCount: UInt64(secret.count), threshold: sharing.threshold)
    let key = SecretBytes(randomCount: ShadowCodec.macKeyBytes, entropy: SystemEntropy())
    let codec = ShadowCodec(layout, objectID: objectID, epoch: 1, macKey: key)
    let stripes = layout.stripes.map { $0..<$0 + 1 }
    func split(_ stripe: Range<Int>) -> [Shadow] {
      codec.split(
        secret[layout.secretRange(of: stripe)], stripes: stripe, shadowCount: sharing.shadowCount,
        entropy: SystemEntropy())
    }
    func verified(_ shadows: [Shadow]) -> [Shadow] {
      shadows.compactMap { codec.verify($0.body, index: $0.index, stripes: $0.stripes) }
    }
    let plain = stripes.map { Array(secret[layout.secretRange(of: $0)]) }
    let bare = rate {
      for bytes in plain {
        _ = BaiScheme().shares(of: bytes, sharing, objectID: objectID, entropy: SystemEntropy())
      }
    }
    let tagged = rate { for stripe in stripes { _ = split(stripe) } }
    let kept = stripes.map { Array(split($0).suffix(sharing.threshold)) }
    let joined = try kept.map { try codec.join($0) }
    precondition(joined == plain, "\(cell.byteCount) bytes were not restored")
    let join = try rate { for shadows in kept { _ = try codec.join(verified(shadows)) } }
    let repair = try rate {
      for shadows in kept { _ = try codec.repair(1, from: verified(shadows)) }
    }
    return ["split": tagged, "split_without_tags": bare, "join": join, "repair": repair]
  }
}
