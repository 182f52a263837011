import Foundation
import TestSupport
import Testing

private let hasTools = ["softhsm2-util", "pkcs11-tool", "swtpm", "tpm2_unseal"].allSatisfy {
  FileManager.default.fileExists(atPath: "/usr/bin/\($0)")
}

/// The runbook seal-key-command.
@Suite(.calls) struct SealCommandTests {
  private static let devices = [
    "TPM": """
    swtpm socket --tpm2 --tpmstate dir=. --flags startup-clear --server type=unixio,path=tpm \
      --ctrl type=unixio,path=tpm.ctrl >/dev/null 2>&1 &
    trap "kill $!" EXIT
    export TPM2TOOLS_TCTI=swtpm:path=tpm
    until tpm2_getrandom 1 >/dev/null 2>&1; do kill -0 $!; sleep 0.1; done
    """,
    "HSM": """
    export SOFTHSM2_CONF=hsm.conf PIN=1234 MODULE=/usr/lib/softhsm/libsofthsm2.so
    mkdir tokens; echo "directories.tokendir = tokens" >hsm.conf
    softhsm2-util --init-token --free --label sfmedir --pin $PIN --so-pin $PIN
    """,
  ]

  @Test(
    .enabled(if: hasTools, "NOT RUN: install softhsm2, opensc, swtpm and tpm2-tools"),
    arguments: ["TPM", "HSM"])
  func aDeviceUnsealsTheKeyStoreAndSharesOutliveIt(device: String) async throws {
    let folder = try TemporaryDirectory("seal")
    let runbook = try Runbook("seal-key-command")
    let common = """
      cluster = "c"
      node = "kce-1"
      listen = "127.0.0.1:1"
      state_directory = "/etc/sfmedir/state"
      """
    let script = try """
    set -ex; cd /etc/sfmedir; PATH=\(TestCluster.program("")):/usr/bin:/bin
    echo '\(common)\nseal_key_file = "/etc/sfmedir/old.key"' >old.toml
    echo '\(common)\nseal_key_command = ["/etc/sfmedir/seal-key"]' >kce.toml
    sfmedir-kce init --config old.toml
    \(Self.devices[device] ?? "")
    \(runbook.commands(device).joined(separator: "\n"))
    \(runbook.commands("Change the key server").joined(separator: "\n"))
    sfmedir-kce --config kce.toml --check | grep -x 'kce.toml: ok'
    sfmedir-kce token --config kce.toml --role scs --node scs-1 --out scs-1.join
    sfmedir-kce keys --config old.toml && exit 1
    sfmedir-kce reseal --config kce.toml && exit 1
    rm seal-key
    sfmedir-kce keys --config kce.toml $(printf ' --share shares/share-%s' 1 2 3)
    """.replacing("/etc/sfmedir", with: folder.path)
    let ended = try await runProgram("/bin/sh", ["-c", script])
    #expect(ended.status == 0, "\(String(decoding: ended.errors, as: UTF8.self))")
  }
}
