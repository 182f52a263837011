import ArgumentParser
import Base
import CSandbox
import Campaigns
import Dicom
import Glibc
import HashTraining

@main
struct Trainer: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-trainer",
    abstract: "Train on a site's pictures for sfmedir-participant.",
    discussion: """
      sfmedir-participant starts this program, and sends it jobs through the standard input. Do \
      not start it by hand.
      """,
    version: Build.version)

  private typealias Job = (message: TrainerRequest, bulk: [UInt8])

  /// Address space that OpenBLAS and a stack reserve for each thread. Little of it is used.
  private static let reservedMiBPerCore = 144
  private static let output = Locked(STDOUT_FILENO)

  func run() throws {
    guard isatty(STDIN_FILENO) == 0 else { throw CleanExit.helpRequest() }
    Self.restartWithOneThread()
    signal(SIGPIPE, SIG_IGN)
    guard case .setup(let given) = Self.receive(maximumBulkBytes: 0).message else {
      Self.fail("the first request must be the setup")
    }
    let setup: TrainerSetup
    do { setup = try given.resolved() } catch { Self.fail(error.description) }
    PlainText.load()
    Self.send(.ready(missing: Self.confine(to: setup)))

    let control = JobControl { Self.send($0) }
    let jobs = Monitor<[Job]>([])
    // This thread lets a pause and the end of the input take effect while a job runs.
    let code = startDetachedThread {
      while true {
        let job = Self.receive(maximumBulkBytes: setup.memoryMiB << 18)
        if !control.handle(job.message) { jobs.withLockSignalling { $0.append(job) } }
      }
    }
    guard code == 0 else { Self.fail("cannot start a thread: \(String(cString: strerror(code)))") }
    let trainer = SiteTrainer(setup: setup, control: control)
    while true {
      let job = jobs.wait { $0.isEmpty ? nil : $0.removeFirst() }
      if let (reply, bulk) = trainer.answer(job.message, bulk: job.bulk) {
        Self.send(reply, bulk: bulk)
      }
    }
  }

  /// Restarts this program with OPENBLAS_NUM_THREADS=1, unless that is set. Otherwise OpenBLAS
  /// starts threads before `main`, which Landlock would not bind.
  private static func restartWithOneThread() {
    let name = "OPENBLAS_NUM_THREADS"
    if getenv(name).map({ String(cString: $0) }) == "1" { return }
    setenv(name, "1", 1)
    if let program = realpath("/proc/self/exe", nil) { execv(program, CommandLine.unsafeArgv) }
    fail("cannot restart the trainer: \(String(cString: strerror(errno)))")
  }

  /// Confines this process, and returns the protections that are not available.
  private static func confine(to setup: TrainerSetup) -> [String] {
    // The check for withheld patients needs their ids in any character set.
    TextEncoding.load()
    let memoryMiB = setup.memoryMiB + reservedMiBPerCore * setup.cores
    return [
      ("parent-death signal", sfm_sandbox_follow_parent()),
      ("idle class", sfm_sandbox_become_idle()),
      ("OOM score", sfm_sandbox_raise_oom_score()),
      ("memory limit", sfm_sandbox_limit_memory(UInt64(memoryMiB) << 20)),
      ("Landlock", sfm_sandbox_limit_files(setup.pictures, setup.workFolder)),
      ("seccomp", sfm_sandbox_limit_calls()),
    ].filter { $1 != 0 }.map { "\($0): \(String(cString: strerror($1)))" }
  }

  private static func receive(maximumBulkBytes: Int) -> Job {
    do {
      return try TrainerRequest.read(from: STDIN_FILENO, maximumBulkBytes: maximumBulkBytes)
    } catch {
      if error == .closed { _exit(ExitStatus.success.rawValue) }
      fail(error.description)
    }
  }

  private static func send(_ reply: TrainerReply, bulk: [UInt8] = []) {
    do { try output.withLock { try reply.write(bulk: bulk, to: $0) } } catch {
      _exit(ExitStatus.inputOutput.rawValue)
    }
  }

  private static func fail(_ reason: String) -> Never {
    send(.failed(reason: reason))
    _exit(ExitStatus.badInput.rawValue)
  }
}
