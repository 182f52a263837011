import ArgumentParser
import Base
import Glibc
import SearchBench
import SegmentStore
import Terminal

struct BenchSegmentsCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "segments",
    abstract:
      "Measure segment files: appends compared with the raw disk, reads, start and compaction.",
    discussion: """
      Appends: concurrent writers each append 64 KiB and wait until it is durable. In turns, a \
      loop writes the same number of bytes to a plain file and calls fdatasync once. Reads: random \
      records of the same size from the page cache. Start: opens a store with many records of 100 \
      bytes, with its hint files and by reading everything. Compaction: compacts that store after \
      nine of ten records were deleted, without a rate limit.

      EXAMPLE
        sfmedir-lab bench segments --dir /srv/sfmedir --json

      JSON: one line with appends (for each number of writers: writers, mbps, raw_mbps, ratio, \
      batch_records), vs_raw_disk_64, read_us_p50, read_us_p99, records, open_seconds_1m (scaled \
      if --records is not 1000000), open_seconds_verifying, overhead_bytes_per_record, \
      hint_bytes_per_record, compaction_mbps, build, version, date, machine. MB are 10^6 bytes.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @Option(
    help: ArgumentHelp(
      "A folder on the disk to measure; written files are removed.", valueName: "folder"),
    completion: .directory)
  var dir = "."
  @Option(
    help: ArgumentHelp("Number of records for start and compaction.", valueName: "count"))
  var records = 1_000_000
  @Option(help: "Seconds of each append measurement, in each round.")
  var seconds = 1.5
  @Option(help: ArgumentHelp("Number of rounds.", valueName: "count"))
  var rounds = 5

  private static let payloadBytes = 64 << 10
  private static let writerCounts = [1, 16, 64]

  func validate() throws {
    guard (1000...20_000_000).contains(records), (0.1...60).contains(seconds),
      (1...100).contains(rounds)
    else {
      throw ValidationError(
        "--records must be 1000 to 20000000, --seconds 0.1 to 60, --rounds 1 to 100")
    }
  }

  private struct Appends {
    var writers: Int
    var rates: [Double] = []
    var rawRates: [Double] = []
    var batchRecords = 0.0

    var ratio: Double { Self.median(zip(rates, rawRates).map { $0 / $1 }) }

    static func median(_ values: [Double]) -> Double {
      values.isEmpty ? 0 : values.sorted()[values.count / 2]
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    let folder = "\(dir)/sfmedir-bench-\(SystemEntropy().bytes(6).hex)"
    let disk = SystemDisk()
    _ = try disk.createDirectory(folder)
    defer { Self.remove(folder, disk) }
    var line: JSONObject = [:]
    try await measureAppends(folder, disk, output, &line)
    try await measureReads(folder, disk, output, &line)
    try await measureStart(folder, disk, output, &line)
    output.emit(BenchContext.added(to: line))
    output.print(BenchContext.text)
    return .success
  }

  private static func remove(_ folder: String, _ disk: SystemDisk) {
    for name in (try? disk.listDirectory(folder)) ?? [] {
      let path = "\(folder)/\(name)"
      for file in (try? disk.listDirectory(path)) ?? [] { try? disk.remove("\(path)/\(file)") }
      try? disk.remove(path)
      rmdir(path)
    }
    rmdir(folder)
  }

  private func measureAppends(
    _ folder: String, _ disk: SystemDisk, _ output: Output, _ line: inout JSONObject
  ) async throws {
    var results = Self.writerCounts.map { Appends(writers: $0) }
    for round in 0..<rounds {
      for place in results.indices {
        let writers = results[place].writers
        // The second measurement finds the disk busy with the data of the first: alternate the
        // order.
        let isRawFirst = round.isMultiple(of: 2)
        if isRawFirst { results[place].rawRates.append(try raw(folder, disk, writers)) }
        let (rate, batch) = try await append(folder, disk, writers)
        results[place].rates.append(rate)
        results[place].batchRecords = batch
        if !isRawFirst { results[place].rawRates.append(try raw(folder, disk, writers)) }
      }
    }
    var table = Table([
      .init("writers", .right), .init("MB/s", .right), .init("raw MB/s", .right),
      .init("ratio", .right), .init("records per batch", .right),
    ])
    for result in results {
      table.add([
        "\(result.writers)", Units.fixed(Appends.median(result.rates), digits: 1),
        Units.fixed(Appends.median(result.rawRates), digits: 1),
        Units.fixed(result.ratio, digits: 2), Units.fixed(result.batchRecords, digits: 1),
      ])
    }
    output.print(table)
    line["appends"] = .array(
      results.map {
        .object([
          "writers": JSONValue($0.writers), "mbps": JSONValue(Appends.median($0.rates)),
          "raw_mbps": JSONValue(Appends.median($0.rawRates)), "ratio": JSONValue($0.ratio),
          "batch_records": JSONValue($0.batchRecords),
        ])
      })
    if let widest = results.last { line["vs_raw_disk_64"] = JSONValue(widest.ratio) }
  }

  /// Measures the raw disk in MB/s: repeatedly writes as many bytes to a plain file as the writers
  /// have in flight, and calls fdatasync.
  private func raw(_ folder: String, _ disk: SystemDisk, _ writers: Int) throws -> Double {
    let path = "\(folder)/raw"
    let file = try disk.open(path, mode: .createNew)
    defer { try? disk.remove(path) }
    let bytes = SystemEntropy().bytes(Self.payloadBytes)
    let began = ContinuousClock.now
    let end = began + .seconds(seconds)
    var offset: UInt64 = 0
    while ContinuousClock.now < end {
      for _ in 0..<writers {
        try bytes.withUnsafeBytes { buffer in try file.write(buffer, at: offset) }
        offset += UInt64(bytes.count)
      }
      try file.synchronizeData()
    }
    return Double(offset) / 1e6 / ((ContinuousClock.now - began) / .seconds(1))
  }

  /// Measures concurrent appends to a segment store. Returns their rate in MB/s, and the mean
  /// number of records in a batch.
  private func append(
    _ folder: String, _ disk: SystemDisk, _ writers: Int
  ) async throws -> (rate: Double, batchRecords: Double) {
    let path = "\(folder)/appends"
    let (store, _) = try SegmentStore.open(directory: path, disk: disk)
    let payload = SystemEntropy().bytes(Self.payloadBytes)
    let began = ContinuousClock.now
    let end = began + .seconds(seconds)
    let count = try await withThrowingTaskGroup(of: Int.self) { group in
      for _ in 0..<writers {
        group.addTask {
          var count = 0
          while ContinuousClock.now < end {
            _ = try await store.append(key: SystemEntropy().bytes(16), payload: payload)
            count += 1
          }
          return count
        }
      }
      return try await group.reduce(0, +)
    }
    let elapsed = (ContinuousClock.now - began) / .seconds(1)
    let statistics = store.statistics()
    await store.close()
    for file in try disk.listDirectory(path) { try disk.remove("\(path)/\(file)") }
    return (
      Double(count * Self.payloadBytes) / 1e6 / elapsed,
      Double(statistics.recordsWritten) / Double(max(1, statistics.batches))
    )
  }

  private func measureReads(
    _ folder: String, _ disk: SystemDisk, _ output: Output, _ line: inout JSONObject
  ) async throws {
    let (store, _) = try SegmentStore.open(directory: "\(folder)/reads", disk: disk)
    let payload = SystemEntropy().bytes(Self.payloadBytes)
    let keys = (0..<4096).map { _ in SystemEntropy().bytes(16) }
    for start in stride(from: 0, to: keys.count, by: 64) {
      _ = try await store.append(keys[start..<start + 64].map { (key: $0, payload: payload) })
    }
    var times: [Duration] = []
    for _ in 0..<20_000 {
      let key = keys[Int.random(in: 0..<keys.count)]
      let began = ContinuousClock.now
      guard try await store.read(key: key)?.count == payload.count else {
        preconditionFailure("a record is missing")
      }
      times.append(ContinuousClock.now - began)
    }
    await store.close()
    times.sort()
    let p50 = times[times.count / 2] / .microseconds(1)
    let p99 = times[times.count * 99 / 100] / .microseconds(1)
    line["read_us_p50"] = JSONValue(p50)
    line["read_us_p99"] = JSONValue(p99)
    output.print(
      "random reads of 64 KiB from the page cache: p50 \(Units.fixed(p50, digits: 0)) us, "
        + "p99 \(Units.fixed(p99, digits: 0)) us")
  }

  private func measureStart(
    _ folder: String, _ disk: SystemDisk, _ output: Output, _ line: inout JSONObject
  ) async throws {
    let path = "\(folder)/start"
    var configuration = SegmentStoreConfiguration()
    configuration.maximumSegmentSizeBytes = 16 << 20
    let payload = SystemEntropy().bytes(100)
    let (store, _) = try SegmentStore.open(
      directory: path, disk: disk, configuration: configuration)
    var keys: [[UInt8]] = []
    keys.reserveCapacity(records)
    while keys.count < records {
      let batch = (0..<min(2000, records - keys.count)).map { _ in
        (key: SystemEntropy().bytes(16), payload: payload)
      }
      _ = try await store.append(batch)
      keys += batch.map(\.key)
    }
    let full = store.statistics()
    await store.close()
    let withHints = try await open(path, disk, configuration)
    configuration.verifiesAtOpen = true
    let verifying = try await open(path, disk, configuration)
    configuration.verifiesAtOpen = false
    let overhead =
      Double(full.totalSizeBytes) / Double(records) - Double(payload.count) - 16
    let hintBytes = try disk.listDirectory(path).filter { $0.hasSuffix(".hint") }.reduce(0) {
      try $0 + disk.open("\(path)/\($1)", mode: .readOnly).sizeBytes()
    }
    let scaled = withHints * 1e6 / Double(records)
    line["records"] = JSONValue(records)
    line["open_seconds_1m"] = JSONValue(scaled)
    line["open_seconds_verifying"] = JSONValue(verifying)
    line["overhead_bytes_per_record"] = JSONValue(overhead)
    line["hint_bytes_per_record"] = JSONValue(Double(hintBytes) / Double(records))
    output.print(
      "\(Units.count(records, "record")) of 100 bytes: opened in "
        + "\(Units.fixed(withHints, digits: 2)) s with hint files, "
        + "\(Units.fixed(verifying, digits: 2)) s by reading everything; "
        + "\(Units.fixed(overhead, digits: 1)) bytes of overhead per record")
    try await measureCompaction(path, disk, configuration, keys, output, &line)
  }

  /// Opens the store three times, and returns the median time in seconds.
  private func open(
    _ path: String, _ disk: SystemDisk, _ configuration: SegmentStoreConfiguration
  ) async throws -> Double {
    var seconds: [Double] = []
    for _ in 0..<3 {
      let began = ContinuousClock.now
      let (store, _) = try SegmentStore.open(
        directory: path, disk: disk, configuration: configuration)
      seconds.append((ContinuousClock.now - began) / .seconds(1))
      precondition(store.statistics().keys == records, "\(store.statistics().keys) keys")
      await store.close()
    }
    return seconds.sorted()[1]
  }

  private func measureCompaction(
    _ path: String, _ disk: SystemDisk, _ configuration: SegmentStoreConfiguration,
    _ keys: [[UInt8]], _ output: Output, _ line: inout JSONObject
  ) async throws {
    let (store, _) = try SegmentStore.open(
      directory: path, disk: disk, configuration: configuration)
    try await withThrowingTaskGroup(of: Void.self) { group in
      for worker in 0..<64 {
        group.addTask {
          for place in stride(from: worker, to: keys.count, by: 64) where place % 10 != 0 {
            _ = try await store.delete(key: keys[place])
          }
        }
      }
      try await group.waitForAll()
    }
    let began = ContinuousClock.now
    var read: UInt64 = 0
    var written: UInt64 = 0
    while let result = try await store.compact() {
      read += result.sizeBytesBefore
      written += result.sizeBytesAfter
    }
    let elapsed = (ContinuousClock.now - began) / .seconds(1)
    await store.close()
    let rate = Double(read) / 1e6 / elapsed
    line["compaction_mbps"] = JSONValue(rate)
    output.print(
      "compaction: \(Units.bytes(read)) -> \(Units.bytes(written)), "
        + "\(Units.fixed(rate, digits: 0)) MB/s read"
    )
  }
}
