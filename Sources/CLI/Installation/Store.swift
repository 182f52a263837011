import Base
import Buckets
import DaemonSupport
import Glibc
import RPC
import Terminal

/// The file in a store that names its cluster and slave, so that no installation overwrites
/// another. It has no secret.
package struct StoreMarker: Equatable, Sendable {
  package let cluster: String
  package let node: String
  /// The random name of the installation that has taken the store.
  let installation: String
}

/// The folder or bucket of one slave. SFMedIR uses only what lies below `sfmedir` in it.
///
/// All calls block.
package enum Store: Sendable, CustomStringConvertible {
  case folder(String)
  case bucket(BucketSettings)

  private static let ownPart = "sfmedir"
  private static let markerName = "label.json"
  /// The name of the object that a slave writes into its bucket first.
  private static let claimName = "owner"

  /// Creates a store from `text`, the path of an existing folder or the URL of a bucket. The other
  /// arguments apply only to buckets.
  ///
  /// - Parameters:
  ///   - text: the path or URL.
  ///   - credentials: the path of the file with the access keys, or nil to use the role of the EC2
  ///     instance.
  ///   - region: the S3 region, or nil for "us-east-1".
  ///   - authority: the path of the CA certificate that verifies the bucket's server, or nil to
  ///     trust the system's certificates.
  package init(_ text: String, credentials: String?, region: String?, authority: String?) throws {
    guard text.contains("://") else {
      guard Runtime.disk.isDirectory(text), let resolved = realpath(text, nil) else {
        throw CommandFailure(
          .notFound, "there is no folder \(text)",
          advice: "mount its disk, or name a bucket as https://HOST/BUCKET")
      }
      defer { free(resolved) }
      self = .folder(String(cString: resolved))
      return
    }
    let values = [
      "url": text, "region": region, "credentials_file": credentials?.absolutePath,
      "authority_file": authority?.absolutePath,
    ]
    let lines = values.compactMapValues { $0 }.map { "\($0) = \(JSONValue.string($1).text)\n" }
    do throws(ConfigurationError) {
      self = .bucket(
        try ConfigurationFile(path: "", text: lines.joined()).bucket(defaultPrefix: Self.ownPart))
    } catch {
      guard case .invalid(_, let key, _, let reason) = error else { throw error }
      throw CommandFailure(.usage, "the \(key) of a bucket \(reason)")
    }
  }

  package var description: String {
    switch self {
    case .folder(let path): path
    case .bucket(let settings): settings.url
    }
  }

  /// The path of the subfolder `sfmedir` in the store's folder, in which the slave keeps its data.
  /// It is nil if the store is a bucket.
  package var folder: String? {
    if case .folder(let path) = self { "\(path)/\(Self.ownPart)" } else { nil }
  }

  /// Reads the marker that says whose store this is, or returns nil if the store is unused. Throws
  /// if the store has an archive without a marker.
  package func marker() throws -> StoreMarker? {
    if let object = try readMarker().flatMap({ JSONObject(parsing: $0) }),
      let cluster = object.string("cluster"), Identity.isName(cluster),
      let node = object.string("node"), Identity.isNodeName(node)
    {
      return StoreMarker(
        cluster: cluster, node: node, installation: object.string("installation") ?? "")
    }
    guard try hasSegments() else { return nil }
    throw CommandFailure(
      .badInput, "\(self) has an archive without a label; nothing was changed",
      advice: "the runbook restore shows how 'sfmedir restore' reads it")
  }

  /// Reads the marker's bytes, in a bucket also if somebody has deleted or overwritten them.
  private func readMarker() throws -> [UInt8]? {
    try using { _ in
      try read(Self.markerName)
    } bucket: {
      try $0.newestContents(of: Self.markerName, maximumBytes: 1 << 16) {
        JSONObject(parsing: $0)?.string("node") != nil
      }?.bytes
    }
  }

  /// Returns whether the store has data. Also looks where a slave with a hand-written configuration
  /// would write.
  private func hasSegments() throws -> Bool {
    switch self {
    case .folder(let path):
      return ["\(Self.ownPart)/segments", "segments", "journal"].contains {
        Runtime.disk.exists("\(path)/\($0)")
      }
    case .bucket(var settings):
      if try read(Self.claimName) != nil { return true }
      return (1...9).contains { number in
        settings.prefix = "scs-\(number)"
        // The credentials may be limited to the own prefix.
        return (try? Store.bucket(settings).read(Self.claimName)) != nil
      }
    }
  }

  func put(_ marker: StoreMarker) throws {
    let object: JSONObject = [
      "cluster": .string(marker.cluster), "node": .string(marker.node),
      "installation": .string(marker.installation),
    ]
    try write(Array((object.line + "\n").utf8), as: Self.markerName)
  }

  /// Checks that each store works, by writing, reading and deleting a small test file. Throws if
  /// that fails, or if two of the stores turn out to be the same folder or bucket.
  ///
  /// - Returns: the buckets whose Object Lock has refused to delete the test file.
  @discardableResult
  package static func test(_ stores: [Store]) throws -> [Store] {
    let name = "test-" + Runtime.entropy.bytes(8).hex
    var written: [Store] = []
    defer { for store in written { _ = try? store.remove(name) } }
    for store in stores {
      if let other = try store.read(name) {
        throw CommandFailure(
          .usage,
          "\(printable(String(decoding: other, as: UTF8.self))) and \(store) are the same store",
          advice: "each slave needs its own")
      }
      let content = Array(store.description.utf8)
      try store.write(content, as: name)
      written.append(store)
      guard try store.read(name) == content else {
        throw CommandFailure(.inputOutput, "\(store) does not return what it has stored")
      }
    }
    var locked: [Store] = []
    while let store = written.popLast() {
      if try !store.remove(name) { locked.append(store) }
    }
    return locked
  }

  private func read(_ name: String) throws -> [UInt8]? {
    try using { path in
      try Runtime.disk.contains("\(path)/\(name)")
        ? Runtime.disk.read("\(path)/\(name)", maximumBytes: 1 << 16) : nil
    } bucket: {
      try $0.contents(of: name, maximumBytes: 1 << 16)
    }
  }

  private func write(_ bytes: [UInt8], as name: String) throws {
    try using { path in
      try Runtime.disk.createDirectories(path)
      try Runtime.disk.write(bytes, to: "\(path)/\(name)")
    } bucket: {
      try $0.put(name, bytes)
    }
  }

  /// Deletes a file. Returns false if Object Lock keeps it.
  private func remove(_ name: String) throws -> Bool {
    try using { path in
      try Runtime.disk.remove("\(path)/\(name)")
      // This succeeds only if the test has made the folder.
      try? Runtime.disk.removeDirectory(path)
      return true
    } bucket: { bucket in
      var isDeleted = true
      for version in try bucket.versions() where version.key == name {
        do throws(BucketError) { try bucket.remove(version) } catch {
          guard case .locked = error.kind else { throw error }
          isDeleted = false
        }
      }
      return isDeleted
    }
  }

  private func using<Value>(
    _ inFolder: (String) throws -> Value, bucket inBucket: (S3Bucket) throws -> Value
  ) throws -> Value {
    switch self {
    case .folder(let path): return try inFolder("\(path)/\(Self.ownPart)")
    case .bucket(let settings):
      do { return try inBucket(S3Bucket(settings)) } catch let error as BucketError {
        throw CommandFailure(
          .unavailable, error.description,
          advice: "check that the bucket exists, and --credentials, --region and --authority")
      }
    }
  }
}
