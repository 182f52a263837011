import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.computes) struct SandboxTests {
  /// Tries what a trainer would try after a hostile picture has taken it over. Prints what went
  /// wrong.
  private static let probe = """
    #include <stdio.h>
    #include <stdlib.h>
    #include <sys/socket.h>
    #include "sandbox.c"
    #define EXPECT(fact) if (!(fact)) puts(#fact)
    int main(int count, char **words) {
      int parent = getppid(), death = 0;
      char environment[64];
      sprintf(environment, "/proc/%d/environ", parent);
      EXPECT(chdir(words[1]) == 0 && symlink("../key", "pictures/link") == 0);
      int inherited = open("key", O_RDONLY);
      EXPECT(sfm_sandbox_follow_parent() == 0 && close(inherited) < 0);
      EXPECT(prctl(PR_GET_PDEATHSIG, &death) == 0 && death == SIGKILL);
      EXPECT(sfm_sandbox_become_idle() == 0 && syscall(SYS_sched_getscheduler, 0) == SCHED_IDLE);
      EXPECT(sfm_sandbox_limit_memory(64 << 20) == 0 && malloc(65 << 20) == NULL);
      int has_landlock = syscall(SYS_landlock_create_ruleset, NULL, 0, 1) > 0;
      EXPECT((sfm_sandbox_limit_files("pictures", "work") == 0) == has_landlock);
      EXPECT(sfm_sandbox_limit_calls() == 0);
      EXPECT(open("pictures/a", O_RDONLY) >= 0 && open("work/b", O_RDWR | O_CREAT, 0600) >= 0);
      if (has_landlock) {
        EXPECT(open("key", O_RDONLY) < 0 && open("pictures/link", O_RDONLY) < 0);
        EXPECT(open("pictures/a", O_WRONLY) < 0 && rename("key", "work/key") < 0);
        EXPECT(open(environment, O_RDONLY) < 0);
      }
      EXPECT(socket(AF_INET, SOCK_DGRAM, 0) < 0 && socket(AF_UNIX, SOCK_STREAM, 0) < 0);
      EXPECT(kill(parent, 0) < 0 && syscall(SYS_tgkill, parent, parent, 0) < 0);
      EXPECT(fcntl(1, F_SETOWN, parent) < 0 && chmod("key", 0644) < 0);
      EXPECT(fork() < 0 && execl("/bin/true", "true", NULL) < 0);
      puts("done");
    }
    """

  @Test func aConfinedProcessReachesNeitherKeysNorNetworkNorItsDaemon() async throws {
    let folder = try TemporaryDirectory()
    for name in ["key", "pictures/a", "work/a"] { try folder.write(name, [1]) }
    let sources = String(#filePath).parentFolder + "/../../../Sources/Core/CSandbox"
    let source = try folder.write("p.c", text: Self.probe)
    let program = folder.path("probe")
    let compiled = try await runProgram(
      "/usr/bin/cc", ["-I", sources, "-I", sources + "/include", source, "-o", program],
      environment: ["PATH": "/usr/bin:/bin"])
    try #require(compiled.status == 0, "\(String(decoding: compiled.errors, as: UTF8.self))")
    let outcome = try await runProgram(program, [folder.path])
    #expect(String(decoding: outcome.output, as: UTF8.self) == "done\n")
    #expect(try folder.read("key") == [1])
  }
}
