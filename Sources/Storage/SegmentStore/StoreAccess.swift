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

  func file(_ name: String) -> any ReadableFile { CountedFile(name, self) }

  /// Reads the mark of an upload. Returns nil if there is none.
  func mark(of name: ObjectName, in objects: OwnObjects) throws(DiskError) -> [UInt8]? {
    try failures.inBucket(name.markKey) { () throws(BucketError) in
      try objects.mark(of: name)?.bytes
    }
  }
}

/// Opens the file for each read, because an archive has more segments than a process has handles.
private final class CountedFile: ReadableFile {
  private let name: String
  private let access: StoreAccess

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
        try Runtime.disk.open("\(path)/\(name)", mode: .readOnly).read(into: buffer, at: offset)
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
