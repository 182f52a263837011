import Base
import CSimulation
import MasterState
import Messages
import Simulator

/// Samples of the sealed bytes of erased files. No disk may have one after the final receipt.
struct Remains {
  private var samples: [(name: String, bytes: [UInt8])] = []

  /// Returns the stored copies of these files with their objects, as a master has them now.
  static func copies(of ids: [String], in cluster: Cluster) async
    -> [(file: ObjectFile, object: StoredObject?)]
  {
    let host = Host("examiner")
    defer { host.replaceDisk() }
    let path = Daemon.state + "/state.sqlite"
    let master = Random.element(cluster[.master])!.host.disk
    for name in [path, path + "-wal"] { host.put(master.content(name) ?? [], at: name) }
    let found = try? await host.run { _ in
      let state = try StateMachine(path: path)
      return try ids.flatMap { try state.fileTable.copies(of: FileID(hex: $0)!) }.map {
        (file: $0.file, object: try state.objectTable.object($0.objectID))
      }
    }
    return found ?? []
  }

  /// Takes samples of the records and shadows that have these files now.
  static func of(_ ids: [String], in cluster: Cluster) async -> Remains {
    var remains = Remains()
    for (file, object) in await copies(of: ids, in: cluster) where file.isKept {
      remains.samples.append(("the salt of \(file.fileID.hex)", file.salt))
      for place in object?.placements ?? [] {
        // In a segment, the payload follows the name.
        guard let slave = cluster[.slave].first(where: { $0.name == place.slave }),
          let record = find(place.name, on: slave.host.disk, suffix: ".segment")?.rest,
          case let sample = record.dropFirst(200).prefix(16), Set(sample).count > 12
        else { continue }
        remains.samples.append(("a shadow of \(file.fileID.hex)", Array(sample)))
      }
    }
    return remains
  }

  mutating func add(_ other: Remains) { samples += other.samples }

  func expectNone(on daemons: [Daemon]) {
    for (name, bytes) in samples {
      trace.count("checks: erased bytes")
      for daemon in daemons {
        guard let path = Self.find(bytes, on: daemon.host.disk)?.path else { continue }
        trace.fail(.access, "after its erasure, \(daemon.name) has \(name) in \(path)")
      }
    }
  }

  /// Returns the first file with these bytes, and its content from there on.
  static func find(_ bytes: [UInt8], on disk: SimulatedDisk, suffix: String = "")
    -> (path: String, rest: ArraySlice<UInt8>)?
  {
    for path in disk.paths where path.hasSuffix(suffix) {
      let content = disk.content(path)!
      let offset = sfm_simulation_find(bytes, bytes.count, content, content.count)
      if offset >= 0 { return (path, content[offset...]) }
    }
    return nil
  }
}
