import Base
import Terminal
import TestScheduling
import Testing

@testable import Installation

/// `make check WHAT=install` tests the commands on booted machines.
@Suite(.computes) struct StoreTests {
  private func store(_ text: String) throws -> Store {
    try Store(text, credentials: nil, region: nil, authority: nil)
  }

  @Test func aTestLeavesNothingAndAnArchiveIsNeverTakenForEmpty() throws {
    let path = try Runtime.disk.makeTemporaryDirectory(prefix: "sfmedir-store")
    defer { try? Runtime.disk.removeTree(path) }
    let folder = try store(path)
    try Store.test([folder])
    #expect(throws: CommandFailure.self) { try Store.test([folder, .folder(path + "/.")]) }
    #expect(try Runtime.disk.names(in: path).isEmpty)
    #expect(try folder.marker() == nil)
    try Runtime.disk.createDirectories(path + "/sfmedir/segments")
    #expect(throws: CommandFailure.self) { try folder.marker() }
    let marker = StoreMarker(cluster: "a", node: "scs-2", installation: "1")
    try folder.put(marker)
    #expect(try folder.marker() == marker)
  }

  @Test func theSurvivalNamesWhatStoresShare() throws {
    func warnings(_ texts: String...) throws -> [String] {
      Survival(try texts.map(store), locked: []).lines.filter { $0.contains("NOT") }
    }
    #expect(try warnings("https://a/x", "https://b/x", "/").isEmpty)
    #expect(try warnings("https://a/x", "https://b/x", "https://a/y")[0].contains("provider"))
    #expect(try warnings("https://a/x", "/usr", "/usr/bin").count == 2)
  }

  @Test func theSurvivalClaimsObjectLockOnlyIfEachBucketHasShownIt() throws {
    let stores = try ["https://a/x", "https://b/x", "https://c/x"].map(store)
    func claims(locked: Int) -> [String] {
      Survival(stores, locked: Array(stores.prefix(locked))).lines.filter { $0.contains("Lock") }
    }
    #expect(claims(locked: 3).map { $0.hasSuffix("Object Lock keeps the buckets.") } == [true])
    #expect(claims(locked: 2).map { $0.hasPrefix("https://c/x has NO Object Lock") } == [true])
  }

  @Test(arguments: [
    ("https://a.s3.eu-west-1.amazonaws.com", "https://s3.us-east-2.AMAZONAWS.com:443/b", true),
    ("https://s3.one.co.uk/a", "https://b.one.co.uk.", true),
    ("http://10.0.0.1:9000/a", "http://10.0.0.1:9001/b", true),
    ("http://[fd00::1]:9000/a", "http://[fd00::1]/b", true),
    ("https://s3.one.co.uk/a", "https://s3.two.co.uk/a", false),
    ("https://s3.one.example/a", "https://s3.two.example/a", false),
    ("http://10.1.0.1/a", "http://10.2.0.1/a", false),
    ("http://[fd00::1]/a", "http://[fd00::2]/a", false),
  ])
  func bucketsInOneRegisteredDomainAreRefused(one: String, other: String, isShared: Bool) throws {
    let stores = try [one, "/", other].map(store)
    #expect(((try? SharedCarrier.refuse(among: stores)) == nil) == isShared)
  }

  @Test(arguments: [
    ("/dev/sda1", "/dev/sda2", "ext4", true), ("/dev/sda1", "/dev/sdb1", "ext4", false),
    ("tank/a", "tank/b", "zfs", true), ("tank/a", "pond/a", "zfs", false),
    ("nas:/a", "nas:/b", "nfs4", true), ("//nas/a", "nas:/b", "cifs", true),
    ("//nas/a", "//other/a", "cifs", false),
  ])
  func fileSystemsCanShareADisk(one: String, other: String, type: String, isShared: Bool) {
    let carriers = [one, other].map { source in
      SharedCarrier.carriers(ofMount: source, type: type) { [$0, String($0.dropLast())] }
    }
    #expect(Set(carriers[0]).isDisjoint(with: carriers[1]) != isShared)
  }
}
