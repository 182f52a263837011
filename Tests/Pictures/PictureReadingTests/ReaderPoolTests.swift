import Glibc
import ImageTestSupport
import Imaging
import Messages
import RPC
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import PictureReading

@Suite(.calls, .serialized) struct ReaderPoolTests {
  private let job: ReadJob
  private let hostile = TestImages.png()
  private let honest = TestImages.jpeg

  init() throws { job = ReadJob(.middle, model: try TestImages.model(), previewSide: 16) }

  @Test func aReaderOpensNoKeyFileAndNoSocket() async throws {
    let calls = [
      "open(key, O_RDONLY)", "creat(key, 0600)", "unlink(key)", "stat(key, (void *)bytes)",
      "read(7, bytes, 1)", #"open("/proc/self/environ", O_RDONLY)"#,
      "socket(AF_INET, SOCK_STREAM, 0)", "socket(AF_UNIX, SOCK_DGRAM, 0)", "fork()",
      #"execve("/bin/true", none, none)"#, "kill(parent, 0)", "ptrace(PTRACE_SEIZE, parent, 0, 0)",
      "mmap(0, 4096, PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)",
      "mmap(0, 5L << 30, PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)",
      #"getenv("HOME") ? 0 : -1"#,
    ]
    let reader = try await TakenOverReader(
      calls.map { "REFUSED(\($0));" }.joined() + #"write(2, "done", 4)"#)
    _ = try await reader.pool().read(hostile, job, for: nil)
    #expect(try reader.folder.text("report") == "done" && reader.folder.text("key") == "secret")
  }

  @Test(arguments: [
    ("abort()", Unreadable.crashed), ("*(volatile int *)0 = 1", .crashed), ("_exit(0)", .crashed),
    ("for (;;) *(volatile char *)malloc(1 << 30) = 1", .crashed),
    (#"write(1, "\377\377\377\377\0\0\0\0", 8); for (;;);"#, .crashed),
    ("for (;;);", .tooSlow(seconds: 1)),
  ]) func aFileThatEndsReadersGetsOneVerdict(attack: String, verdict: Unreadable) async throws {
    let reader = try await TakenOverReader(attack)
    let pool = reader.pool { $0.small = 0.4 }
    #expect(try await pool.read(hostile, job, for: nil).failure == verdict)
    let started = reader.pids
    #expect(try await pool.read(hostile, job, for: nil).failure == verdict)
    #expect(reader.pids == started && started.count <= 2 && reader.states.isEmpty)
    #expect(reader.log.contains("a file cannot be read"))
    #expect(try await pool.read(honest, job, for: nil).failure == nil)
  }

  @Test(arguments: ["raise(SIGKILL)", "raise(SIGSTOP)", "abort()"])
  func theLossOfOneReaderCondemnsNoFile(attack: String) async throws {
    let reader = try await TakenOverReader(attack, readers: 1)
    let reading = try await reader.pool { $0.stalled = 2 }.read(hostile, job, for: nil)
    #expect(reading.failure == nil && reader.pids.count == 2)
  }

  @Test func killedReadersAreNoVerdict() async throws {
    let reader = try await TakenOverReader("raise(SIGKILL)", readers: 2)
    let pool = reader.pool()
    #expect(await rpcError { try await pool.read(hostile, job, for: nil) }?.reason == .readerLost)
    #expect(try await pool.read(hostile, job, for: nil).failure == nil)
    kill(try #require(reader.pids.last), SIGKILL)
    await eventually { reader.states == ["Z"] }
    #expect(try await pool.read(hostile, job, for: nil).failure == nil)
  }

  @Test func expensiveFilesWaitOnlyForEachOtherAndEndWithTheirCalls() async throws {
    let reader = try await TakenOverReader("for (;;);")
    // On a busy machine the honest file must stay in the quick lane, which allows 20 times as much
    // wall time.
    let pool = reader.pool {
      $0.quick = 1.5
      $0.small = 1000
    }
    let caller = Identity(cluster: "test", role: .gateway, node: "g")
    let calls = (0..<3).map { _ in Task { try await pool.read(hostile, job, for: caller) } }
    await eventually { reader.states.sorted() == ["R", "T", "T"] }
    #expect(try await pool.read(honest, job, for: caller).failure == nil)
    for call in calls { call.cancel() }
    for call in calls { await #expect(throws: (any Error).self) { try await call.value } }
    #expect(reader.states.count == 1)
  }

  @Test func smallFilesShareAFewReaders() async throws {
    let reader = try await TakenOverReader("", readers: 0)
    let pool = reader.pool {
      $0.quick = 100
      $0.reuse = 100
    }
    let calls = (0..<10).map { _ in Task { try await pool.read(honest, job, for: nil) } }
    for call in calls { #expect(try await call.value.failure == nil) }
    #expect(reader.pids.count <= 3)
  }

  @Test func theCheckOfPixelsUsesUpNoReaderThatEmbeds() async throws {
    let reader = try await TakenOverReader("", readers: 0)
    let pool = reader.pool()
    _ = try await pool.read(honest, job, for: nil, inBackground: true)
    let embedding = reader.pids
    var check = PixelCheck(readers: pool, detector: nil)
    for _ in 0..<ReaderPool.filesPerReader { try await check.add([0]) }
    #expect(try await check.finish().count == ReaderPool.filesPerReader)
    let started = reader.pids
    _ = try await pool.read(honest, job, for: nil, inBackground: true)
    #expect(embedding.count == 1 && reader.pids == started)
  }

  @Test func aFileGetsANewReaderIfAllOthersStayBusy() async throws {
    let reader = try await TakenOverReader("read(0, bytes, 1)")
    let pool = reader.pool {
      $0.quick = 1000
      $0.stalled = 1000
      $0.small = 1000
    }
    let calls = (0..<3).map { _ in Task { try await pool.read(hostile, job, for: nil) } }
    await eventually { reader.pids.count == 3 }
    #expect(try await pool.read(honest, job, for: nil).failure == nil)
    for call in calls { call.cancel() }
    for call in calls { await #expect(throws: (any Error).self) { try await call.value } }
  }

  @Test func aReaderAgreesWithTheModelOfEachJob() async throws {
    let log = CapturedLog()
    let pool = ReaderPool(program: readerProgram, workers: 1, logger: log.logger)
    let image = try PictureFile(honest).frame(0).measured
    for seed: UInt64 in [1, 2, 1] {
      let model = try TestImages.model(seed: seed, side: 40)
      let found = try await pool.read(honest, ReadJob(.indexed, model: model), for: nil).picture
      #expect(found.description?.descriptor == model.description(of: image).descriptor)
    }
    #expect(log.lines.isEmpty)
  }

  @Test func aMissingProgramIsNamed() async {
    let pool = ReaderPool(program: "/nowhere/reader", workers: 1, logger: CapturedLog().logger)
    let error = await rpcError { try await pool.read(honest, job, for: nil) }
    #expect(error?.reason == .noReader && error?.message.contains("/nowhere/reader") == true)
  }

  @Test func falseRepliesAreRefused() throws {
    let frame = ReaderFrame(
      width: 1, height: 1, canvas: Array(repeating: 0, count: PictureReader.canvasBytes),
      outputs: Array(repeating: Float.nan.bitPattern, count: 16))
    let valid = ReaderReply(
      frameCount: 2, frames: [frame], preview: ReaderPreview(width: 1, height: 1))
    #expect(try Reading(valid, bulk: [255, 255], of: job).preview?.samples == [255])
    let lies: [(inout ReaderReply) -> Void] = [
      { $0.frames = [] }, { $0.frames.append(frame) }, { $0.frames[0].index = 2 },
      { $0.frames[0].width = 0 }, { $0.frames[0].storedHeight = .max }, { $0.pixelDigest = [1] },
      { $0.frames[0].canvas = [] }, { $0.frames[0].outputs = [] }, { $0.preview = nil },
      { $0.preview?.isColour = true }, { $0.preview?.width = .max },
    ]
    for lie in lies {
      var reply = valid
      lie(&reply)
      #expect(throws: ReaderSocket.Failure.malformed) {
        try Reading(reply, bulk: [0, 0], of: job)
      }
    }
    let text = ReaderReply(failure: "\u{1B}" + String(repeating: "a", count: 999))
    #expect(
      try Reading(text, bulk: [], of: job).failure
        == .damaged("?" + String(repeating: "a", count: 199)))
  }
}
