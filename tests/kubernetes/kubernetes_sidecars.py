"""Stand-ins for the four programs that Kubernetes puts beside a storage driver, whose images are not to be had everywhere: what they ask of the driver and of the
API server, in that order, and nothing else of what they can do.

The registrar tells kubelet of the driver. The provisioner makes a volume for a claim, and deletes it when the claim has gone; the resizer has it grown. These two have the
rights that dist/kubernetes.yaml gives them, and no others.
"""
import concurrent.futures
import threading
import time
import traceback

from harness import expect
from kubernetes import lab_sidecar
from kubernetes.kubernetes_node import CONTROL
from kubernetes.lab_sidecar import DRIVER


# ---- the registrar ------------------------------------------------------------------------------------------------------------------------------

class Registrar:
    """Waits for kubelet's questions at a socket where kubelet looks; until stop(). If kubelet did not take the driver, which may come up later than it, it begins
    again with a new socket, as the real one does by ending: kubelet asks once at each."""

    def __init__(self, types, kubelet_dir, driver_socket):
        self.types, self.driver_socket = types, driver_socket
        self.socket = f"{kubelet_dir}/plugins_registry/{DRIVER}-reg.sock"
        self.server = self.serve()

    def info(self, _question, _context):
        return self.types["PluginInfo"](type="CSIPlugin", name=DRIVER, endpoint=self.driver_socket, supported_versions=["1.0.0"])

    def told(self, question, _context):
        if not question.plugin_registered:
            threading.Timer(1, self.begin_again).start()
        return self.types["RegistrationStatusResponse"]()

    def serve(self):
        import grpc

        def handler(function, question):
            return grpc.unary_unary_rpc_method_handler(function, request_deserializer=self.types[question].FromString, response_serializer=lambda m: m.SerializeToString())
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("pluginregistration.Registration", {
            "GetInfo": handler(self.info, "InfoRequest"), "NotifyRegistrationStatus": handler(self.told, "RegistrationStatus")}),))
        expect(server.add_insecure_port(f"unix:{self.socket}"), f"the registrar cannot listen at {self.socket}")
        server.start()
        return server

    def begin_again(self):
        self.stop()
        self.server = self.serve()

    def stop(self):
        self.server.stop(1).wait()


# ---- the provisioner and the resizer ----------------------------------------------------------------------------------------------------------------

class Volumes(lab_sidecar.Controller):
    """The lab's stand-ins, in a thread. What fails is written to `log`, and tried again."""

    def __init__(self, certificate, token, driver, log):
        self.api, self.ask, self.log = lab_sidecar.Api(CONTROL, 6443, certificate, lambda: token), driver.controller, log
        self.in_progress, self.is_final, self.forbidden = {}, {}, []
        lab_sidecar.FLAGS["default-fstype"] = "ext4"
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.thread.start()

    def stop(self):
        self.is_over.set()
        self.thread.join()

    def work(self):
        while not self.is_over.wait(0.2):
            self.attempt(self.provision)
            self.attempt(self.resize)

    def attempt(self, function, *arguments):
        try:
            function(*arguments)
        except Exception as why:  # any: the next one still has its turn  # noqa: BLE001
            self.forbidden += [str(why)] if isinstance(why, lab_sidecar.Refused) and why.status == 403 else []
            with open(self.log, "a", encoding="utf-8") as log:
                log.write(f"{time.strftime('%H:%M:%S')} {function.__name__}: {''.join(traceback.format_exception_only(why))}")
