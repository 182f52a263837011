import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct SecretBytesTests {
  /// Runs in its own process, which has locked no other memory.
  @Test func secretsAreInLockedMemory() async {
    await #expect(processExitsWith: .success) {
      func lockedKilobytes() -> Int {
        processFacts("VmLck:", in: "status").first.flatMap { Int($0) } ?? 0
      }
      let before = lockedKilobytes()
      let secret = SecretBytes([1, 2, 3])
      let grown = lockedKilobytes() - before
      #expect(secret.count == 3)
      #expect(SecretBytes.areLocked == (grown >= 1024), "\(grown) KiB more are locked")
      let limit = processFacts("Max locked memory", in: "limits").first ?? ""
      let mayLock = limit == "unlimited" || Int(limit).map { $0 >= 1 << 20 } == true
      #expect(SecretBytes.areLocked || !mayLock, "the limit is \(limit)")
    }
  }
}
