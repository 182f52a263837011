import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct PrivateFileTests {
  private func mode(_ path: String) -> mode_t {
    var status = stat()
    return stat(path, &status) == 0 ? status.st_mode & 0o777 : 0
  }

  @Test func writesWholeFilesForTheOwnerOnly() throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("f")
    try Runtime.disk.write([1, 2, 3], to: path)
    #expect(mode(path) == 0o600)
    #expect(try Runtime.disk.readSecret(path, maximumBytes: 3) == [1, 2, 3])
    try Runtime.disk.write([4], to: path, keepingPrevious: path + ".previous")
    #expect(try folder.read("f") == [4])
    #expect(try folder.read("f.previous") == [1, 2, 3])
    try Runtime.disk.write([5], to: path, keepingPrevious: path + ".previous")
    #expect(try folder.read("f.previous") == [4])
    // No temporary file remains.
    let names = try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted()
    #expect(names == ["f", "f.previous"])
  }

  @Test func refusesUnsafeReadsAndWrites() throws {
    let folder = try TemporaryDirectory()
    let path = try folder.write("f", [1, 2, 3])
    #expect(throws: DiskError.exists(path: path)) {
      try Runtime.disk.write([9], to: path, replacing: false)
    }
    #expect(try folder.read("f") == [1, 2, 3])
    #expect(throws: DiskError.tooLarge(path: path, maximumBytes: 2)) {
      try Runtime.disk.readSecret(path, maximumBytes: 2)
    }
    chmod(path, 0o604)
    #expect(throws: DiskError.exposed(path: path)) {
      try Runtime.disk.readSecret(path, maximumBytes: 9)
    }
    #expect(try Runtime.disk.read(path, maximumBytes: 9) == [1, 2, 3])
    #expect(throws: DiskError.self) { try Runtime.disk.readSecret(folder.path, maximumBytes: 9) }
    #expect(throws: DiskError.missing(path: folder.path("x"))) {
      try Runtime.disk.readSecret(folder.path("x"), maximumBytes: 9)
    }
    let names = try FileManager.default.contentsOfDirectory(atPath: folder.path)
    #expect(names == ["f"])
  }

  @Test func aFolderWithoutDurableNamesTakesDownloadsButNoSecrets() throws {
    let folder = try TemporaryDirectory()
    let share = FillableDisk(synchronizesFolders: false)
    try share.write([1], to: folder.path("picture"))
    #expect(throws: DiskError.self) { try share.createSecretDirectory(folder.path("identity")) }
  }

  @Test func theWayToAFolderForSecretsSurvivesAPowerFailure() throws {
    let folder = try TemporaryDirectory()
    let disk = FillableDisk()
    try disk.createDirectories(folder.path("state"))
    try disk.createSecretDirectory(folder.path("state/mo-1/identity"))
    let needed =
      [folder.path] + ["state", "state/mo-1", "state/mo-1/identity"].map { folder.path($0) }
    #expect(disk.synchronizedFolders.withLock { $0 }.isSuperset(of: needed))
  }

  @Test func aFileThatCannotBeExaminedIsNotMissing() throws {
    let folder = try TemporaryDirectory()
    let file = try folder.write("file", [1])
    #expect(try Runtime.disk.contains(file))
    #expect(try !Runtime.disk.contains(folder.path("none/file")))
    #expect(try !Runtime.disk.contains(file + "/below"))
    // A loop of links also stops root, who may examine every folder.
    #expect(symlink("loop", folder.path("loop")) == 0)
    #expect(throws: DiskError.self) { try Runtime.disk.contains(folder.path("loop/file")) }
  }

  @Test func privateFoldersAreForTheirOwnerOnly() throws {
    let folder = try TemporaryDirectory()
    try Runtime.disk.createSecretDirectory(folder.path("a/b/c"))
    #expect(mode(folder.path("a/b/c")) == 0o700)
    chmod(folder.path("a/b/c"), 0o750)
    #expect(throws: DiskError.exposed(path: folder.path("a/b/c"))) {
      try Runtime.disk.createSecretDirectory(folder.path("a/b/c"))
    }
    try folder.write("file", [1])
    #expect(throws: DiskError.self) { try Runtime.disk.createDirectories(folder.path("file")) }
  }
}
