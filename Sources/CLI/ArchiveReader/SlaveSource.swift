import Base
import Buckets
import DaemonSupport
import SegmentStore
import Terminal

/// The folder or bucket from which a restore or a check reads one slave's journal and shadows.
package struct SlaveSource {
  let journal: StoreCopy.Origin
  /// The store of the shadows, or nil if only the journal was copied.
  let shadows: StoreCopy.Origin?

  /// Finds the stores of one slave. `path` is the slave's folder, or its configuration file, which
  /// may name a folder, a bucket or both.
  package static func find(at path: String) throws -> [SlaveSource] {
    if Runtime.disk.isDirectory(path) {
      for folder in [path, path + "/.."] { try refuseFormatZero(in: folder, namedBy: path) }
      return [SlaveSource(folder: path)]
    }
    let named = try? ConfigurationFile(path: path).optionalAbsolutePath("state_directory")
    if let named { try refuseFormatZero(in: named, namedBy: path) }
    guard Runtime.disk.exists(path) else { throw DiskError.missing(path: path) }
    do throws(ConfigurationError) {
      let file = try ConfigurationFile(path: path)
      var sources: [SlaveSource] = []
      let data = try file.optionalAbsolutePath("data_directory")
      let state = try file.optionalAbsolutePath("state_directory")
      if let folder = data ?? state, Runtime.disk.isDirectory(folder) {
        sources.append(SlaveSource(folder: folder))
      }
      if !sources.isEmpty, !file.has("bucket") { return sources }
      let node = try file.optionalNodeName("node")
      return sources + [SlaveSource(try file.table("bucket").bucket(defaultPrefix: node ?? ""))]
    } catch {
      throw CommandFailure(
        .configuration, "\(error)",
        advice: "name a slave's folder, or a configuration with its [bucket]")
    }
  }

  private static func refuseFormatZero(in folder: String, namedBy path: String) throws {
    guard FormatZero.hasWritten(stateDirectory: folder) else { return }
    throw CommandFailure(
      .badInput, "\(printable(path)) has data of format 0, which no restore can read",
      advice: FormatZero.advice)
  }
}

extension SlaveSource {
  package init(_ bucket: BucketSettings) {
    var journal = bucket
    journal.prefix += "/" + StoreCopy.journalFolder
    self.init(journal: .bucket(S3Bucket(journal)), shadows: .bucket(S3Bucket(bucket)))
  }

  package init(folder: String) {
    let data =
      [folder + "/sfmedir/segments", folder + "/segments", folder].first {
        Runtime.disk.isDirectory("\($0)/\(StoreCopy.journalFolder)")
      }
      ?? (Runtime.disk.isDirectory(folder + "/segments") ? folder + "/segments" : nil)
    // A single store may hold the journal or the shadows. The keys of its records show which.
    self.init(
      journal: .folder(data.map { "\($0)/\(StoreCopy.journalFolder)" } ?? folder),
      shadows: data.map { .folder($0) })
  }
}
