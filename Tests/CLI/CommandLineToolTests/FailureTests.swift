import Base
import Foundation
import Messages
import RPC
import SiteClient
import TestScheduling
import Testing

@testable import ClusterClient
@testable import Terminal

@Suite(.computes) struct FailureTests {
  /// Scripts depend on these numbers. docs/reference/command-line.md lists them.
  @Test func statusCodesHaveStableExitCodes() {
    let expected: [StatusCode: Int32] = [
      .ok: 0, .cancelled: 75, .unknown: 70, .invalidArgument: 65, .deadlineExceeded: 75,
      .notFound: 66, .alreadyExists: 65, .permissionDenied: 77, .resourceExhausted: 75,
      .failedPrecondition: 69, .aborted: 75, .outOfRange: 65, .unimplemented: 70,
      .internalError: 70, .unavailable: 69, .dataLoss: 74, .unauthenticated: 77,
    ]
    for code in StatusCode.allCases {
      #expect(Base.ExitStatus(code).rawValue == expected[code], "\(code)")
    }
  }

  @Test func failedCallsHaveAdvice() {
    for code in StatusCode.allCases
    where Base.ExitStatus(code).rawValue >= 66 && code != .cancelled {
      let failure = CommandFailure(RPCError(code, "why"), during: "storing a.png")
      #expect(failure.message == "storing a.png: why")
      #expect(!failure.advice.isEmpty, "\(code)")
      #expect(failure.code == code.description)
    }
    let shadows = RPCError(.notEnoughShadows, "2 of 3")
    #expect(CommandFailure.advice(for: shadows).contains("slaves"))
  }

  @Test func aFailingBucketIsUnavailable() {
    let failure = CommandFailure(BucketError(.unavailable, "https://s3.example/b", "no answer"))
    #expect(failure.status == .unavailable && !failure.advice.isEmpty)
  }

  @Test func fileErrorsHaveExitCodes() {
    func status(_ number: Int32) -> Base.ExitStatus {
      CommandFailure(DiskError(.open, "/x", code: number)).status
    }
    #expect(status(ENOENT) == .notFound)
    #expect(status(EACCES) == .notPermitted)
    #expect(status(ENOSPC) == .inputOutput)
    let failure = CommandFailure(DiskError(.open, "/x", code: ENOENT), during: "reading /x")
    #expect(failure.message == "reading /x: cannot open /x: No such file or directory")
  }

  @Test func unknownErrorsAreInternal() {
    struct Strange: Error {}
    #expect(CommandFailure(Strange()).status == .internalError)
    #expect(CommandFailure(CancellationError()).status == .interrupted)
    let given = CommandFailure(.usage, "a", advice: "b")
    #expect(CommandFailure(given, during: "c") == given)
    #expect("\(given)" == "a (b)")
  }

  @Test func timeoutsGrowWithTheFile() {
    let usual = CallTimeouts()
    #expect(usual.small == .seconds(30))
    #expect(usual.transfer(sizeBytes: 0) == .seconds(120))
    #expect(usual.transfer(sizeBytes: 10 << 20) == .seconds(200))
    #expect(usual.transfer(sizeBytes: .max) == .seconds(3600))
    #expect(CallTimeouts(chosenSeconds: 7).transfer(sizeBytes: 1 << 40) == .seconds(7))
  }
}
