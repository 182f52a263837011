import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct SystemDiskTests {
  private let disk = SystemDisk()
  private let temporary: TemporaryDirectory
  private var folder: String { temporary.path }

  init() throws { temporary = try TemporaryDirectory() }

  @Test func filesAreWrittenReadTruncatedAndRenamed() throws {
    let file = try disk.open("\(folder)/a", mode: .createNew)
    try file.write(Array("hello world".utf8), at: 0)
    try file.write(Array("W".utf8), at: 6)
    try file.synchronizeData()
    #expect(try file.read(at: 0, count: 100) == Array("hello World".utf8))
    #expect(try file.read(at: 6, count: 3) == Array("Wor".utf8))
    #expect(try file.read(at: 50, count: 3) == Array("".utf8))
    #expect(try file.sizeBytes() == 11)
    try file.truncate(toSizeBytes: 5)
    try file.synchronize()
    try disk.rename("\(folder)/a", to: "\(folder)/b")
    try disk.synchronizeDirectory(folder)
    #expect(try disk.listDirectory(folder) == ["b"])
    let again = try disk.open("\(folder)/b", mode: .readOnly)
    #expect(try again.read(at: 0, count: 100) == Array("hello".utf8))
    try disk.remove("\(folder)/b")
    #expect(try disk.listDirectory(folder) == [])
    #expect(try disk.freeSpaceBytes(folder) > 0)
  }

  @Test func failuresNameOperationPathAndErrorNumber() throws {
    #expect(throws: DiskError(operation: .open, path: "\(folder)/none", code: ENOENT)) {
      try disk.open("\(folder)/none", mode: .readOnly)
    }
    let file = try disk.open("\(folder)/a", mode: .createNew)
    #expect(throws: DiskError(operation: .open, path: "\(folder)/a", code: EEXIST)) {
      try disk.open("\(folder)/a", mode: .createNew)
    }
    #expect(throws: DiskError(operation: .write, path: "\(folder)/a", code: EOVERFLOW)) {
      try file.write(Array("x".utf8), at: .max - 5)
    }
    let reader = try disk.open("\(folder)/a", mode: .readOnly)
    #expect(throws: DiskError(operation: .write, path: "\(folder)/a", code: EBADF)) {
      try reader.write(Array("x".utf8), at: 0)
    }
    #expect(try disk.createDirectory("\(folder)/new"))
    #expect(try !disk.createDirectory(folder))
    #expect(throws: DiskError(operation: .createDirectory, path: "\(folder)/a", code: EEXIST)) {
      try disk.createDirectory("\(folder)/a")
    }
    let text = "\(DiskError(operation: .rename, path: "p", code: ENOSPC))"
    #expect(text == "cannot rename p: No space left on device")
  }

  @Test func aLockExcludesOthersUntilReleased() throws {
    let lock = try #require(try disk.lock("\(folder)/lock"))
    #expect(try disk.lock("\(folder)/lock") == nil)
    lock.release()
    lock.release()
    var second = try disk.lock("\(folder)/lock")
    #expect(second != nil)
    second = nil
    #expect(try disk.lock("\(folder)/lock") != nil)
  }

  /// A child between fork and exec has another descriptor of the same open file.
  @Test func aLockIsReleasedEvenIfTheDescriptorWasCopied() throws {
    let path = "\(folder)/lock"
    let lock = try #require(try disk.lock(path))
    let own = try #require(
      try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").first {
        (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)"))
          == path
      }.flatMap { Int32($0) })
    let copy = dup(own)
    defer { close(copy) }
    lock.release()
    #expect(try disk.lock(path) != nil)
  }
}
