import Base
import Glibc
import Shadows
import Terminal

/// `bench shadows --stream`: splits, joins and repairs a secret in files, piece by piece.
extension BenchShadowsCommand {
  func measureStreams(_ cells: [Cell], _ output: Output) throws -> ExitStatus {
    var table = Table([
      .init("scheme"), .init("r", .right), .init("s", .right), .init("size", .right),
      .init("split MB/s", .right), .init("join MB/s", .right), .init("repair MB/s", .right),
      .init("peak memory", .right),
    ])
    var lines: [JSONValue] = []
    for cell in cells {
      let rates = try measureStream(cell)
      var usage = rusage()
      getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
      let peak = UInt64(usage.ru_maxrss) * 1024
      table.add(Self.row(rates, of: cell) + [Units.bytes(peak)])
      var line = Self.line(rates, of: cell)
      line["peak_memory_bytes"] = JSONValue(Int(peak))
      lines.append(.object(line))
    }
    return show(table, ["cells": .array(lines)], output)
  }

  private func measureStream(_ cell: Cell) throws -> Rates {
    let disk = SystemDisk()
    let folder = "\(dir)/sfmedir-bench-\(SystemEntropy().bytes(6).hex)"
    _ = try disk.createDirectory(folder)
    var names: [String] = []
    defer {
      for name in names { try? disk.remove(name) }
      rmdir(folder)
    }
    func file(_ name: String) throws -> FileBytes {
      names.append("\(folder)/\(name)")
      return FileBytes(try disk.open("\(folder)/\(name)", mode: .createNew))
    }
    let (secret, digest) = try makeSecret(try file("secret"), cell.byteCount)
    let bodies = try (1...cell.sharing.shadowCount).map { try file("body-\($0)") }
    var shadows: [StoredShadow] = []
    var tags = ShadowTags(key: Self.tagKey, tags: [:])
    func rate(_ body: () throws -> Void) rethrows -> Double {
      Double(cell.byteCount) / 1e6 / (try ContinuousClock().measure(body) / .seconds(1))
    }
    let splitting = try rate {
      (shadows, tags) = try split(cell, secret, try file("scratch"), bodies)
    }
    let kept = Array(shadows.suffix(cell.sharing.threshold))
    let joining = try rate {
      let joiner = try cell.scheme.joiner(
        shadows: kept, threshold: cell.sharing.threshold, expectedTags: tags)
      var hasher = SHA256Hasher()
      while let piece = try joiner.next() { hasher.update(piece) }
      let joined = hasher.finalize()
      precondition(joined == digest, "\(cell.byteCount) bytes were not restored")
    }
    let repairing = try rate { try repair(cell, kept, bodies, tags) }
    return ["split": splitting, "join": joining, "repair": repairing]
  }

  private func makeSecret(_ file: FileBytes, _ byteCount: Int) throws -> (FileBytes, [UInt8]) {
    var hasher = SHA256Hasher()
    let pieceBytes = 1 << 20
    for start in stride(from: 0, to: byteCount, by: pieceBytes) {
      let piece = SystemEntropy().bytes(min(pieceBytes, byteCount - start))
      hasher.update(piece)
      try piece.withUnsafeBytes { try file.write($0, at: start) }
    }
    return (file, hasher.finalize())
  }

  private func split(
    _ cell: Cell, _ secret: FileBytes, _ scratch: FileBytes, _ bodies: [FileBytes]
  ) throws -> ([StoredShadow], ShadowTags) {
    guard let imageID = ImageID(SystemEntropy().bytes(ImageID.byteCount)) else {
      preconditionFailure("\(ImageID.byteCount) bytes are not an image id")
    }
    let splitter = try cell.scheme.splitter(
      secret: secret, secretByteCount: cell.byteCount, scratch: scratch,
      threshold: cell.sharing.threshold, shadowCount: cell.sharing.shadowCount, imageID: imageID,
      epoch: 1, entropy: SystemEntropy(), tagKey: Self.tagKey)
    var position = 0
    while let pieces = try splitter.next() {
      for (body, piece) in zip(bodies, pieces) {
        try piece.withUnsafeBytes { try body.write($0, at: position) }
      }
      position += pieces[0].count
    }
    let tags = ShadowTags(
      key: Self.tagKey,
      tags: Dictionary(
        uniqueKeysWithValues: zip(splitter.headers.map(\.index), splitter.finish())))
    let shadows = zip(splitter.headers, bodies).map {
      StoredShadow(header: $0, body: $1, bodyByteCount: splitter.bodyByteCount)
    }
    return (shadows, tags)
  }

  private func repair(
    _ cell: Cell, _ kept: [StoredShadow], _ bodies: [FileBytes], _ tags: ShadowTags
  ) throws {
    let repairer = try cell.scheme.repairer(
      lost: 1, headers: kept.map(\.header), threshold: cell.sharing.threshold,
      expectedTags: tags)
    while repairer.nextByteCount > 0 {
      let (position, count) = (repairer.position, repairer.nextByteCount)
      let pieces = try repairer.indices.map { index in
        var piece = [UInt8](repeating: 0, count: count)
        try piece.withUnsafeMutableBytes { try bodies[index - 1].read(into: $0, at: position) }
        return piece
      }
      _ = repairer.next(pieces)
    }
    try repairer.finish()
  }
}
