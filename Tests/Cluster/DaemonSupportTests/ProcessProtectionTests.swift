import CSystem
import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import DaemonSupport

@Suite(.calls) struct ProcessProtectionTests {
  /// The handler replaces that of the Swift runtime, which prints registers and memory.
  @Test func aCrashPrintsNoMemory() async throws {
    let result = try await #require(
      processExitsWith: .signal(SIGSEGV), observing: [\.standardErrorContent]
    ) {
      signal(SIGSEGV) { _ in
        _ = write(2, "the memory", 10)
        _exit(0)
      }
      ProcessProtection.begin()
      #expect(sfm_is_dumpable() == 0)
      #expect(processFacts("Max core file size", in: "limits").prefix(2) == ["0", "0"])
      raise(SIGSEGV)
    }
    let errors = String(decoding: result.standardErrorContent, as: UTF8.self)
    #expect(!errors.contains("the memory"), "\(errors)")
    #expect(!errors.contains("cannot protect"), "\(errors)")
  }
}
