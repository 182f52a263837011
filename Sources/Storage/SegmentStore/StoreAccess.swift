import Base

/// Reads the files of a ``StoreCopy`` from its folder or bucket, and counts bytes and failures.
struct StoreAccess: Sendable {
  enum Place: Sendable {
    case folder(String)
    case bucket(OwnObjects)
  }

  let place: Place
  let readBytes: Locked<UInt64>
  let failures = ReadFailures()

  /// Returns a file of the store. In a folder, its first read opens it, and it stays open as long
  /// as the result exists. Do not keep it: an archive has more segments than a process has handles.
  func file(_ name: String) -> any ReadableFile { CountedFile(name, self) }

  /// Reads the mark of an upload. Returns nil if there is none.
  func mark(of name: ObjectName, in objects: OwnObjects) throws(DiskError) -> [UInt8]? {
    try failures.inBucket(name.markKey) { () throws(BucketError) in
      try objects.mark(of: name)?.bytes
    }
  }
}

/// A file of a ``StoreAccess``, whose reads are counted.
private final class CountedFile: ReadableFile {
  private let name: String
  private let access: StoreAccess
  private let opened = Locked<(any DiskFile)?>(nil)

  init(_ name: String, _ access: StoreAccess) {
    self.name = name
    self.access = access
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
  {
    let count: Int
    switch access.place {
    case .folder(let path):
      count = try access.failures.inFolder(name) { () throws(DiskError) in
        let known = opened.withLock { $0 }
        let file =
          if let known { known } else { try Runtime.disk.open("\(path)/\(name)", mode: .readOnly) }
        if known == nil { opened.withLock { $0 = file } }
        return try file.read(into: buffer, at: offset)
      }
    case .bucket(let objects):
      count = try access.failures.inBucket(name) { () throws(BucketError) in
        try objects.read(name, into: buffer, at: offset)
      }
    }
    access.readBytes.withLock { $0 += UInt64(count) }
    return count
  }
}
