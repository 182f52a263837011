import Base
import Glibc
import Processes
import RPC
import Terminal

/// Stores that one failure takes together: folders on one disk, or buckets at one provider.
package struct SharedCarrier: CustomStringConvertible {
  let stores: [Store]

  package var description: String {
    "the one \(stores[0].folder == nil ? "provider" : "disk") that has "
      + stores.map(\.description).joined(separator: ", ")
  }

  /// Returns each group of these stores that shares a disk or a provider. Blocks.
  static func all(among stores: [Store]) -> [SharedCarrier] {
    let carriers = stores.map(\.carriers)
    var groups: [[Int]] = []
    for carrier in Set(carriers.joined()).sorted() {
      var places = stores.indices.filter { carriers[$0].contains(carrier) }
      // The test of the stores has its own message for one that is named twice.
      var seen: Set<String> = []
      places.removeAll { !seen.insert(stores[$0].description).inserted }
      if places.count > 1, !groups.contains(places) { groups.append(places) }
    }
    let largest = groups.filter { group in
      !groups.contains { Set($0).isStrictSuperset(of: group) }
    }
    return largest.map { SharedCarrier(stores: $0.map { stores[$0] }) }
  }

  /// Throws if two of these stores share a disk or a provider. Blocks.
  package static func refuse(among stores: [Store]) throws {
    guard let shared = all(among: stores).first else { return }
    throw CommandFailure(
      .usage, "the archive would not survive the loss of \(shared); nothing was changed",
      advice: "put each store on another disk or at another provider, or declare this"
        + " installation a trial with --trial")
  }

  /// The second-level names under which the registries of many countries sell domains.
  private static let publicLevels: Set<Substring> = [
    "ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org",
  ]

  /// Returns the registered domain of a host, which may have a port. Buckets, regions and services
  /// of one provider differ only in what precedes it. An IP address stands for itself.
  ///
  /// The domain is the last two labels, or three in a name such as `example.co.uk`. An unknown
  /// suffix of two labels makes two providers count as one, which errs on the safe side.
  static func provider(of authority: some StringProtocol) -> String {
    let text = authority.lowercased()
    if text.hasPrefix("[") { return String(text.dropFirst().prefix { $0 != "]" }) }
    let labels = text.prefix { $0 != ":" }.split(separator: ".")
    guard labels.count > 2, let last = labels.last, !last.allSatisfy(\.isNumber) else {
      return labels.joined(separator: ".")
    }
    let hasPublicLevel = last.count == 2 && publicLevels.contains(labels[labels.count - 2])
    return labels.suffix(hasPublicLevel ? 3 : 2).joined(separator: ".")
  }

  /// Returns the names of the disks, the pool or the file server that a mount depends on.
  ///
  /// - Parameters:
  ///   - source: the mount's source, as `findmnt` prints it.
  ///   - type: the type of its file system.
  ///   - devices: returns a block device and all devices below it.
  static func carriers(ofMount source: String, type: String, devices: (String) -> [String])
    -> [String]
  {
    if source.hasPrefix("/dev/") { return devices(source).map { "device \($0)" } }
    if type == "zfs" { return ["pool \(source.prefix { $0 != "/" })"] }
    if source.hasPrefix("//") { return ["server \(source.dropFirst(2).prefix { $0 != "/" })"] }
    guard let end = source.firstRange(of: ":/")?.lowerBound else { return [] }
    return ["server \(source[..<end])"]
  }
}

extension Store {
  /// The names of everything whose loss takes this store. Two partitions, logical volumes or
  /// subvolumes are different file systems, but can be on one disk.
  fileprivate var carriers: [String] {
    guard case .folder(let path) = self else {
      return ["provider " + SharedCarrier.provider(of: description.split(separator: "/")[1])]
    }
    var status = stat()
    stat(path, &status)
    // If mounts cover each other, the last one counts.
    let mount = Self.words(of: "findmnt", "-rnv", "-o", "SOURCE,FSTYPE", "-T", path).suffix(2)
    let below = SharedCarrier.carriers(ofMount: mount.first ?? "", type: mount.last ?? "") {
      [$0] + Self.words(of: "lsblk", "-rnsp", "-o", "NAME", $0)
    }
    return ["file system \(status.st_dev)"] + below
  }

  /// Returns the words that a program prints, or none if it fails, as `lsblk` does in a container.
  private static func words(of command: String...) -> [String] {
    let bytes = try? ChildProcess.output(
      of: ["/usr/bin/env"] + command, maximumBytes: 1 << 16, timeout: .seconds(30))
    return String(decoding: bytes ?? [], as: UTF8.self).split(whereSeparator: \.isWhitespace)
      .map(String.init)
  }
}
