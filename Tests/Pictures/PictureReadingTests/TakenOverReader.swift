import Glibc
import ImageTestSupport
import PictureReading
import TestSupport
import Testing

/// Pools of real readers in which every PNG file and every archive runs an attacker's code.
struct TakenOverReader {
  let folder: TemporaryDirectory
  let log = CapturedLog()

  /// Replaces functions of libpng and libarchive, which run after the reader has confined itself.
  private static let library = """
    #define _GNU_SOURCE
    #include <fcntl.h>
    #include <signal.h>
    #include <stdio.h>
    #include <stdlib.h>
    #include <string.h>
    #include <sys/mman.h>
    #include <sys/ptrace.h>
    #include <sys/socket.h>
    #include <sys/stat.h>
    #include <unistd.h>
    #define REFUSED(call) if ((long)(call) != -1) dprintf(2, "%s\\n", #call)
    static pid_t parent;
    __attribute__((constructor)) static void start(void) { parent = getppid(); }
    void *png_create_read_struct(void) {
      char bytes[256], *key = getenv("KEY"), *none[] = {0};
      ATTACK;
      return 0;
    }
    // The daemon must end this reader. A crash would hide that it does not.
    void *archive_read_new(void) {
      char byte;
      png_create_read_struct();
      while (read(0, &byte, 1) > 0);
      _exit(0);
    }
    """

  /// - Parameters:
  ///   - attack: C statements.
  ///   - readers: the number of readers that get the attacker's code.
  init(_ attack: String, readers: Int = 100) async throws {
    folder = try TemporaryDirectory("reader")
    let source = Self.library.replacing("ATTACK", with: attack)
    let compiled = try await runProgram(
      "/usr/bin/cc",
      ["-shared", "-fPIC", try folder.write("a.c", text: source), "-o", folder.path("a.so")],
      environment: ["PATH": "/usr/bin:/bin"])
    try #require(compiled.status == 0, "\(String(decoding: compiled.errors, as: UTF8.self))")
    try folder.write("key", text: "secret")
    let script = """
      #!/bin/sh
      cd '\(folder.path)'
      echo $$ >>pids
      [ $(wc -l <pids) -gt \(readers) ] || export LD_PRELOAD=$PWD/a.so KEY=$PWD/key
      exec '\(readerProgram)' 2>>report 7<key
      """
    // Another process writes the program: a descriptor of this one could make it "busy".
    _ = try await runProgram(
      "/usr/bin/install", [try folder.write("script", text: script), folder.path("reader")])
  }

  func pool(_ change: (inout ReaderPool.Limits) -> Void = { _ in }) -> ReaderPool {
    var limits = ReaderPool.Limits()
    change(&limits)
    return ReaderPool(
      program: folder.path("reader"), workers: 1, limits: limits, logger: log.logger)
  }

  /// All readers that were started.
  var pids: [pid_t] {
    ((try? folder.text("pids")) ?? "").split(separator: "\n").compactMap { pid_t($0) }
  }

  /// The state of each reader that exists: R, S, T or Z.
  var states: [Substring] {
    pids.compactMap { pid in
      guard let file = fopen("/proc/\(pid)/stat", "r") else { return nil }
      defer { fclose(file) }
      var line = [UInt8](repeating: 0, count: 100)
      _ = fread(&line, 1, line.count, file)
      return String(decoding: line, as: UTF8.self).split(separator: " ").dropFirst(2).first
    }
  }
}
