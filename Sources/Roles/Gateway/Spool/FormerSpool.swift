import Base

/// The plain files that version 1.0.0-rc.1 has left in the spool
/// (docs/formats/spool.md#the-former-version). All methods block on the disk.
struct FormerSpool {
  private let spool: Spool
  private var disk: any Disk { spool.disk }

  private static let draftEnding = ".part"
  fileprivate static let refusalEnding = ".refused"

  init(_ spool: Spool) { self.spool = spool }

  /// Encrypts each plain file, and then destroys it. Returns the entries that stay plain, because
  /// the disk is full or failing.
  func takeOver() throws -> [SpoolEntry] {
    try moveRequests()
    let names = Set(try disk.listDirectory(spool.folder).filter { !FormerVersionBarrier.has($0) })
    var left: [SpoolEntry] = []
    for name in names.sorted() {
      if name.hasSuffix(Self.draftEnding) { try disk.destroy(spool.path(name)) }
      guard var entry = SpoolEntry(name: name) else { continue }
      // If the encrypted file exists, a crash may have left the plain one half overwritten.
      if !names.contains(name + Spool.sealedEnding) {
        let file = try SpoolFile(plain: spool.path(name), on: disk)
        entry.sizeBytes = file.sizeBytes
        if names.contains(name + Self.refusalEnding) {
          let reason = try SpoolFile(plain: spool.path(name + Self.refusalEnding), on: disk)
          entry.refusal = String(decoding: try reason.read(at: 0, count: 1024), as: UTF8.self)
        }
        do { try encrypt(file, as: entry) } catch {
          try disk.removeIfPresent(spool.path(name + Spool.sealedEnding))
          left.append(entry)
          continue
        }
      }
      // After a kill, the name of the encrypted file may not be durable yet.
      try disk.synchronizeDirectory(spool.folder)
      try disk.destroy(spool.path(name))
    }
    let kept = Set(left.map { $0.name + Self.refusalEnding })
    for name in names where name.hasSuffix(Self.refusalEnding) && !kept.contains(name) {
      try disk.destroy(spool.path(name))
    }
    try disk.synchronizeDirectory(spool.folder)
    return left
  }

  /// Destroys an entry that has stayed plain.
  func remove(_ entry: SpoolEntry) throws {
    let path = spool.path(entry.name)
    // A half overwritten file must not return as an object.
    if try disk.contains(path) {
      try disk.rename(path, to: path + Self.draftEnding)
      try disk.synchronizeDirectory(spool.folder)
    }
    for ending in [Self.draftEnding, Self.refusalEnding] { try disk.destroy(path + ending) }
  }

  private func encrypt(_ file: SpoolFile, as entry: SpoolEntry) throws {
    if let reason = entry.refusal { try spool.refuse(entry, because: reason) }
    let draft = try Spool.Draft(in: spool, isCharged: false)
    for offset in stride(from: 0, to: file.sizeBytes, by: SpoolFile.pieceBytes) {
      try draft.append(file.read(at: offset, count: SpoolFile.pieceBytes))
    }
    try draft.finish()
    try draft.commit { entry }
  }

  /// Moves the requests for commitment, which had a folder of their own, into the spool.
  private func moveRequests() throws {
    let folder = spool.folder + "-commitments"
    guard try disk.contains(folder) else { return }
    for name in try disk.listDirectory(folder) {
      if SpoolEntry(name: name) == nil {
        try disk.destroy("\(folder)/\(name)")
      } else {
        try disk.rename("\(folder)/\(name)", to: spool.path(name))
      }
    }
    try disk.synchronizeDirectory(spool.folder)
    try disk.synchronizeDirectory(folder)
    try? disk.removeDirectory(folder)
  }
}

/// Keeps former versions from starting. Version 1.0.0-rc.1 would overlook encrypted objects, and
/// could report their instances as committed. That of format 2 would overlook HL7 messages, and
/// delete their keys.
///
/// Each takes the barrier for a refused object, fails to read the reason because that is a folder,
/// and exits with the barrier's name. Each barrier has its own name, so that the removal of one
/// cannot hit the next.
struct FormerVersionBarrier {
  /// What a barrier protects, with the ending of its name. Format 2 knows and passes the first.
  enum Scope: String, CaseIterable {
    case objects = "_00_the-spool-is-encrypted--start-version-1.0.0-rc.2-or-later_object"
    case messages = "_00_the-spool-is-encrypted-and-has-HL7-messages--start-a-later-version_object"
  }

  private let path: String
  private let disk: any Disk

  /// Creates a barrier. It is durable when the folder is.
  init(_ scope: Scope, number: UInt64, in folder: String, disk: any Disk) throws {
    self.init(path: "\(folder)/\(number)\(scope.rawValue)", disk: disk)
    do {
      _ = try disk.createDirectory(path + FormerSpool.refusalEnding, mode: 0o700)
      _ = try disk.open(path, mode: .createNew)
    } catch {
      remove()
      throw error
    }
  }

  private init(path: String, disk: any Disk) {
    self.path = path
    self.disk = disk
  }

  /// Whether a name in the spool's folder belongs to a barrier.
  static func has(_ name: String) -> Bool {
    Scope.allCases.map(\.rawValue).contains {
      name.hasSuffix($0) || name.hasSuffix($0 + FormerSpool.refusalEnding)
    }
  }

  static func all(in folder: String, disk: any Disk) throws -> [FormerVersionBarrier] {
    let ending = FormerSpool.refusalEnding
    let names = try disk.listDirectory(folder).filter(has).map {
      $0.hasSuffix(ending) ? String($0.dropLast(ending.count)) : $0
    }
    return Set(names).sorted().map { Self(path: "\(folder)/\($0)", disk: disk) }
  }

  func protects(_ scope: Scope) -> Bool { scope == .objects || path.hasSuffix(scope.rawValue) }

  /// Removes the barrier. If that fails, the next start tries again.
  func remove() {
    try? disk.remove(path)
    try? disk.removeDirectory(path + FormerSpool.refusalEnding)
  }
}
