import TestScheduling
import Testing

@testable import MasterCloud
@testable import MasterState

/// The order in which repair compares unknown shadows with missing ones.
@Suite(.calls) struct UnknownShadowsTests {
  private static func name(_ number: UInt8) -> [UInt8] { [UInt8](repeating: number, count: 16) }

  private static func expect(_ names: Set<UInt8>, next shadows: inout UnknownShadows) {
    var found: Set<UInt8> = []
    while let shadow = shadows.next() { found.insert(shadow.name[0]) }
    #expect(found == names)
  }

  /// Each comparison reads a whole shadow.
  @Test func aShadowIsComparedAgainOnlyIfOthersAreMissing() throws {
    var shadows = UnknownShadows()
    shadows.replace(on: "scs-1", with: [Self.name(1), Self.name(2)])
    let next = shadows.next()
    let first = try #require(next)
    shadows.setCompared(first)
    // A later audit finds the same shadows.
    shadows.replace(on: "scs-1", with: [Self.name(1), Self.name(2)])
    Self.expect(first.name[0] == 1 ? [2] : [1], next: &shadows)
    shadows.update(badInsertions: 1, at: 0)
    Self.expect([first.name[0]], next: &shadows)
  }

  @Test func theShadowsOfASilentSlaveWait() throws {
    var shadows = UnknownShadows()
    shadows.replace(on: "scs-1", with: [Self.name(1), Self.name(2)])
    shadows.replace(on: "scs-2", with: [Self.name(3)])
    shadows.postponeAll(on: "scs-1", until: 100)
    Self.expect([3], next: &shadows)
    shadows.update(badInsertions: 0, at: 99)
    #expect(!shadows.hasWaiting)
    shadows.update(badInsertions: 0, at: 100)
    Self.expect([1, 2], next: &shadows)
  }
}
