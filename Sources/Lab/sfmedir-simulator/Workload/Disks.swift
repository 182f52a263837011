import Base
import MasterState
import Messages
import Simulator

/// Damages, takes away and replaces the disks of slaves, as the runbook `images-endangered` has it.
struct Disks {
  /// The first or the last stripe of an object: a description, or the end of its last file.
  enum Stripe { case first, last }

  let archive: Archive

  static let folder = Daemon.state + "/segments"

  private var cluster: Cluster { archive.cluster }
  private var sfmedir: Shell { cluster.sfmedir }

  // MARK: Flipped bits

  /// Flips some bits anywhere in the files of a slave's stores, and starts a scrub.
  func rot(_ slave: Daemon) async {
    let disk = slave.host.disk
    let paths = disk.paths.filter { $0.contains("/segments/") && $0.hasSuffix(".segment") }
    for _ in 0..<Random.number(1...3) {
      guard let path = Random.element(paths), let count = disk.content(path)?.count, count > 0
      else { continue }
      flip(Random.number(0...count - 1), in: path, on: slave)
    }
    await sfmedir.insist("admin node scrub \(slave.name)")
  }

  /// Flips a bit in different stripes of two shadows of a file's object, and starts scrubs. No file
  /// is lost, even if fewer than r shadows stay whole.
  func scatterRot(over file: Model.File) async {
    let shadows = await shadows(of: file).shuffled(using: &scheduler.random)
    for (shadow, stripe) in zip(shadows, [Stripe.first, .last]) { flip(stripe, of: shadow) }
    for shadow in shadows.prefix(2) { await sfmedir.insist("admin node scrub \(shadow.slave)") }
  }

  /// The places of the shadows of the object that has this file.
  func shadows(of file: Model.File) async -> [ShadowPlacement] {
    // A master writes its state to the disk a moment after a change.
    await scheduler.sleep(for: .seconds(3))
    return await Remains.copies(of: [file.id], in: cluster).last?.object?.placements ?? []
  }

  func flip(_ stripe: Stripe, of shadow: ShadowPlacement) {
    guard let slave = cluster[.slave].first(where: { $0.name == shadow.slave }),
      let (path, rest) = Remains.find(shadow.name, on: slave.host.disk, suffix: ".segment"),
      let header = slave.host.disk.content(path)?[..<rest.startIndex].suffix(32),
      header.starts(with: "SFMR".utf8)
    else { return }
    let size = header.dropFirst(16).prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
    let start = rest.startIndex + shadow.name.count
    // If a power failure has torn the last commit, the slave cuts a damaged last record off as a
    // torn write (docs/formats/segment.md). That loses the whole shadow, and not one stripe.
    guard start + size + header.count <= rest.endIndex else { return }
    flip(stripe == .first ? start : start + size - 1, in: path, on: slave)
  }

  func flip(_ offset: Int, in path: String, on slave: Daemon) {
    cluster.isDamaged = true
    if !cluster.rotten.contains(where: { $0 === slave }) { cluster.rotten.append(slave) }
    var bytes = slave.host.disk.content(path)!
    trace(slave.name, "a bit flips in byte \(offset) of \(bytes.count) in \(path)")
    bytes[offset] ^= 1 << Random.number(0...7)
    slave.host.disk.setContent(path, bytes)
  }

  // MARK: Absent and new disks

  /// Restarts a slave on an empty mount point, and checks that it makes no store there.
  ///
  /// - Returns: the files of its disk, by their paths.
  func unmount(_ slave: Daemon) async -> [(path: String, bytes: [UInt8])] {
    cluster.isDamaged = true
    slave.stop()
    trace(slave.name, "its disk is unmounted")
    let disk = slave.host.disk
    let files = files(of: slave).map { (path: $0, bytes: disk.content($0)!) }
    for (path, _) in files { disk.removeFile(path) }
    slave.start()
    await expectRefusal(of: slave)
    trace.expect(self.files(of: slave).isEmpty, .durability, "\(slave.name) has made a new store")
    return files
  }

  /// Waits until the status says that a slave refuses its folder.
  func expectRefusal(of slave: Daemon) async {
    await sfmedir.insist("status") { status in
      status["slave"].contains {
        $0.string("node") == slave.name && $0.string("state") == "wrong store"
      }
    }
    trace.count("checks: wrong store")
  }

  func mount(_ files: [(path: String, bytes: [UInt8])], on slave: Daemon) {
    trace(slave.name, "a disk is mounted")
    for path in self.files(of: slave) { slave.host.disk.removeFile(path) }
    for (path, bytes) in files { slave.host.put(bytes, at: path) }
  }

  private func files(of slave: Daemon) -> [String] {
    slave.host.disk.paths.filter { $0.starts(with: Self.folder + "/") }
  }

  /// Takes a slave's disk away. Then that disk returns, or a new one takes its place.
  func change(isNew: Bool) async {
    let listed = await sfmedir.insist("admin node list")["slave"].compactMap { $0.string("node") }
    // A disk that was full at the first start may have kept a slave from recording its store.
    let slaves = cluster[.slave].filter {
      listed.contains($0.name) && $0.host.disk.exists(Daemon.state + "/has-segments")
    }
    guard let slave = Random.element(slaves) else { return }
    let files = await unmount(slave)
    await scheduler.sleep(for: Random.duration(upTo: .seconds(8)))
    if isNew {
      await sfmedir.insist("admin node add \(slave.name)") { outcome in
        // The command also succeeds for a slave that is down just then.
        outcome.isSuccess && outcome["slave"].last?.bool("reachable") == true
      }
    } else {
      mount(files, on: slave)
    }
    await cluster.waitUntilHealthy()
    cluster.isDamaged = false
  }
}
